package crontab

import (
	"bytes"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// FileAttributes is the file metadata that cron checks before it reads a crontab.
type FileAttributes struct {
	Owner string
	Mode  uint32 // permission bits
	Links int    // number of hard links
}

// InCronDir reports whether file is /etc/crontab or is in a directory from which cron reads crontabs.
func InCronDir(file string) bool {
	dir := path.Dir(file)
	return file == "/etc/crontab" || dir == "/etc/cron.d" || slices.Contains(spoolDirs, dir)
}

// debianFileNamePattern matches the file names that Debian's cron accepts in /etc/cron.d.
var debianFileNamePattern = regexp.MustCompile(`^[A-Za-z0-9_-]+$`)

// whyCronIgnoresFile returns the reason why cron would ignore the crontab file. It returns "" if cron would read the
// file, or if the file is outside cron's directories.
func (r *crontabParser) whyCronIgnoresFile() string {
	if !r.src.InCronDir {
		return ""
	}

	dir, name := path.Split(r.src.Path)
	isDebian := r.flavor == Debian
	isInCronD := r.hasUserColumn && path.Clean(dir) != "/etc" // any system crontab but /etc/crontab
	switch {
	case isDebian && isInCronD && !debianFileNamePattern.MatchString(name):
		return "its name has characters other than letters, digits, _ and -"
	case r.isHiddenOrBackupFile(name):
		return "its name looks like a backup copy"
	case isDebian && endsInUnterminatedEntry(r.src.Text):
		return "its last line has no newline"
	}
	return r.insecureFileReason()
}

// endsInUnterminatedEntry reports whether a crontab has anything but blanks or a comment after its last newline.
func endsInUnterminatedEntry(text []byte) bool {
	lastLine := bytes.TrimLeft(text[bytes.LastIndexByte(text, '\n')+1:], " \t")
	return len(lastLine) > 0 && lastLine[0] != '#'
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

// insecureFileReason returns why cron would reject the file as insecure, based on its owner, permissions and hard
// links. It returns "" if cron would accept the file, or if those attributes are unknown.
func (r *crontabParser) insecureFileReason() string {
	attrs := r.src.Attributes
	if attrs == nil {
		return ""
	}

	isPersonal := !r.hasUserColumn // only system crontabs name a user on each line
	owner := "root"
	if isPersonal {
		owner = path.Base(r.src.Path) // a personal crontab is named after its user
	}
	switch {
	case attrs.Owner != "root" && attrs.Owner != owner:
		return fmt.Sprintf("it is owned by %s instead of %s", attrs.Owner, owner)
	case attrs.Links > 1:
		return "it has more than one hard link"
	case r.flavor == Debian && isPersonal && attrs.Mode != 0o600:
		return fmt.Sprintf("its mode is %04o instead of 0600", attrs.Mode)
	case attrs.Mode&0o022 != 0:
		return fmt.Sprintf("users other than its owner can write to it (mode %04o)", attrs.Mode)
	case r.flavor == Cronie && attrs.Mode&0o7533 != 0o400:
		// Cronie requires that the owner can read the file (0400). The only other bits that it allows are 0244.
		return fmt.Sprintf("its mode is %04o", attrs.Mode)
	}
	return ""
}
