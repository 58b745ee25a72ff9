package crontab

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// The crons of Linux read crontabs in two ways.
const (
	Debian = "debian" // of Debian and Ubuntu
	Cronie = "cronie" // of Red Hat, SUSE and Arch
)

// Attributes are what cron asks of a crontab beside its text.
type Attributes struct {
	Owner string
	Mode  uint32 // of permissions
	Links int
}

// InPlace reports whether cron looks for crontabs at a path, or in the directory that it is in.
func InPlace(file string) bool {
	dir, _ := path.Split(file)
	return file == "/etc/crontab" || path.Clean(dir) == "/etc/cron.d" || slices.Contains(spool, path.Clean(dir))
}

var debianName = regexp.MustCompile(`^[A-Za-z0-9_-]+$`)

// ignored says why cron doesn't read a file that is where it looks for crontabs; empty if it does.
func (r *reader) ignored() string {
	dir, name := path.Split(r.src.Path)
	debian := r.cron == Debian
	switch {
	case !r.src.InPlace:
		return ""
	case debian && r.hasUser && path.Clean(dir) != "/etc" && !debianName.MatchString(name):
		return "its name has characters other than letters, digits, _ and -"
	case name[0] == '.' || name[0] == '#' || strings.HasSuffix(name, "~") || slices.Contains([]string{".rpmsave", ".rpmorig", ".rpmnew"}, path.Ext(name)) ||
		r.cron != Cronie && strings.Contains(name, ".dpkg-"):
		return "its name looks like a backup copy"
	case debian && len(r.src.Text) > 0 && r.src.Text[len(r.src.Text)-1] != '\n':
		return "its last line has no newline"
	}
	return r.refused()
}

// refused says why cron takes a file for unsafe.
func (r *reader) refused() string {
	a, owner := r.src.Attributes, "root"
	if a == nil {
		return ""
	}
	if !r.hasUser {
		owner = path.Base(r.src.Path)
	}
	switch {
	case a.Owner != "root" && a.Owner != owner:
		return fmt.Sprintf("it belongs to %s, and not to %s", a.Owner, owner)
	case a.Links > 1:
		return "it has more than one hard link"
	case r.cron == Debian && !r.hasUser && a.Mode != 0o600:
		return fmt.Sprintf("its mode is %04o, and not 0600", a.Mode)
	case a.Mode&0o022 != 0:
		return fmt.Sprintf("users other than its owner can write to it (mode %04o)", a.Mode)
	case r.cron == Cronie && a.Mode&0o7533 != 0o400:
		return fmt.Sprintf("its mode is %04o", a.Mode)
	}
	return ""
}

// findCron finds out which cron the lines are for: by option, by the machine they are from, or by what only cronie and OpenBSD know.
func (r *reader) findCron(lines []string) {
	r.cron, r.certain = r.opts.Cron, true
	if r.cron == "" && InPlace(r.src.Path) && r.src.Host != nil {
		r.cron = r.src.Host.Cron
	}
	if r.cron != "" {
		return
	}
	r.cron, r.certain = r.opts.Guess, false
	for _, line := range lines {
		line = strings.TrimSpace(line)
		_, rest, err := cutSchedule(settleRandom(line))
		_, then, _ := cutWord(rest)
		flagged := flags.MatchString(rest) || judgeColumn(rest) == yes && flags.MatchString(then)
		if strings.HasPrefix(line, "RANDOM_DELAY") || err == nil && (flagged || strings.Contains(line[:len(line)-len(rest)], "~")) {
			r.cron, r.certain = Cronie, true
		}
	}
}

const ifDebian = " (if this crontab is from Debian or Ubuntu: --cron debian)"

// orElse says what to write where the cron was only guessed, by this host's.
func (r *reader) orElse() string {
	switch {
	case r.certain:
		return ""
	case r.cron == Debian:
		return " (if this crontab is from Red Hat, SUSE or Arch: --cron cronie)"
	}
	return ifDebian
}

func (r *reader) cronName() string {
	if r.cron == Debian {
		return "Debian's cron"
	}
	return "cron"
}
