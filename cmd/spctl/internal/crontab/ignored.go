package crontab

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// The cron implementations on Linux. They differ in how they read crontabs.
const (
	Debian = "debian" // used by Debian and Ubuntu
	Cronie = "cronie" // used by Red Hat, SUSE and Arch
)

// FileAttributes is the file metadata that cron checks before it reads a crontab.
type FileAttributes struct {
	Owner string
	Mode  uint32 // permission bits
	Links int
}

// InCronDir reports whether file is /etc/crontab or is in a directory from which cron reads crontabs.
func InCronDir(file string) bool {
	dir, _ := path.Split(file)
	return file == "/etc/crontab" || path.Clean(dir) == "/etc/cron.d" || slices.Contains(spoolDirs, path.Clean(dir))
}

var debianFileNamePattern = regexp.MustCompile(`^[A-Za-z0-9_-]+$`)

// whyCronIgnoresFile returns the reason why cron would ignore the crontab file. It returns "" if cron would read the
// file, or if the file is outside cron's directories.
func (r *crontabParser) whyCronIgnoresFile() string {
	dir, name := path.Split(r.src.Path)
	isDebian := r.flavor == Debian
	switch {
	case !r.src.InCronDir:
		return ""
	case isDebian && r.hasUserColumn && path.Clean(dir) != "/etc" && !debianFileNamePattern.MatchString(name):
		return "its name has characters other than letters, digits, _ and -"
	case r.isHiddenOrBackupFile(name):
		return "its name looks like a backup copy"
	case isDebian && len(r.src.Text) > 0 && r.src.Text[len(r.src.Text)-1] != '\n':
		return "its last line has no newline"
	}
	return r.insecureFileReason()
}

// isHiddenOrBackupFile reports whether cron treats a file with this name as a hidden file or a backup copy.
func (r *crontabParser) isHiddenOrBackupFile(name string) bool {
	if name[0] == '.' || name[0] == '#' || strings.HasSuffix(name, "~") {
		return true
	}
	if slices.Contains([]string{".rpmsave", ".rpmorig", ".rpmnew"}, path.Ext(name)) {
		return true
	}
	return r.flavor != Cronie && strings.Contains(name, ".dpkg-")
}

// insecureFileReason returns why cron would reject the file's owner, mode or link count, or "" if cron would accept
// them.
func (r *crontabParser) insecureFileReason() string {
	attrs, owner := r.src.Attributes, "root"
	if attrs == nil {
		return ""
	}
	if !r.hasUserColumn {
		owner = path.Base(r.src.Path)
	}
	switch {
	case attrs.Owner != "root" && attrs.Owner != owner:
		return fmt.Sprintf("it is owned by %s instead of %s", attrs.Owner, owner)
	case attrs.Links > 1:
		return "it has more than one hard link"
	case r.flavor == Debian && !r.hasUserColumn && attrs.Mode != 0o600:
		return fmt.Sprintf("its mode is %04o instead of 0600", attrs.Mode)
	case attrs.Mode&0o022 != 0:
		return fmt.Sprintf("users other than its owner can write to it (mode %04o)", attrs.Mode)
	case r.flavor == Cronie && attrs.Mode&0o7533 != 0o400:
		return fmt.Sprintf("its mode is %04o", attrs.Mode)
	}
	return ""
}

// detectCronFlavor determines which cron implementation the crontab was written for. It uses the first of these that
// gives an answer:
//   - Options.Cron
//   - the cron installed on the crontab's machine
//   - syntax in the crontab that only cronie and OpenBSD support
//   - Options.Guess
func (r *crontabParser) detectCronFlavor(lines []string) {
	r.flavor = r.opts.Cron
	r.flavorCertain = true
	if r.flavor == "" && InCronDir(r.src.Path) && r.src.Host != nil {
		r.flavor = r.src.Host.Cron
	}
	if r.flavor != "" {
		return
	}
	r.flavor = r.opts.Guess
	r.flavorCertain = false
	for _, line := range lines {
		if usesCronieSyntax(strings.TrimSpace(line)) {
			r.flavor = Cronie
			r.flavorCertain = true
		}
	}
}

// usesCronieSyntax reports whether line has a feature that Debian's cron lacks: RANDOM_DELAY, flags before the
// command, or a random time.
func usesCronieSyntax(line string) bool {
	if strings.HasPrefix(line, "RANDOM_DELAY") {
		return true
	}
	_, rest, err := cutSchedule(resolveRandomTimes(line))
	if err != nil {
		return false
	}
	_, afterUser, _ := cutWord(rest)
	hasFlagsAfterUser := guessUserColumn(rest) == columnPresent && flagsPattern.MatchString(afterUser)
	return flagsPattern.MatchString(rest) || hasFlagsAfterUser || strings.Contains(line[:len(line)-len(rest)], "~")
}

const debianHint = " (if this crontab is from Debian or Ubuntu: --cron debian)"

// cronFlavorHint returns advice, to be appended to a message, on choosing between Debian's cron and cronie with --cron.
// It returns "" if the crontab's implementation is known for certain.
func (r *crontabParser) cronFlavorHint() string {
	switch {
	case r.flavorCertain:
		return ""
	case r.flavor == Debian:
		return " (if this crontab is from Red Hat, SUSE or Arch: --cron cronie)"
	}
	return debianHint
}

func (r *crontabParser) cronFlavorName() string {
	if r.flavor == Debian {
		return "Debian's cron"
	}
	return "cron"
}
