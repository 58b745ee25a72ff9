package crontab

import "strings"

// The cron implementations on Linux, also called flavors. They differ in how they read crontabs.
const (
	// Debian is the cron implementation of Debian and Ubuntu.
	Debian = "debian"
	// Cronie is the cron implementation of Red Hat, SUSE and Arch.
	Cronie = "cronie"
)

// detectCronFlavor determines which cron implementation the crontab was written for. It sets r.flavor and
// r.flavorCertain.
func (r *crontabParser) detectCronFlavor(lines []string) {
	// The user's choice comes first, and then the cron that is installed on the crontab's machine. That one counts only
	// if the file is in a place where it reads crontabs.
	r.flavor = r.opts.Cron
	r.flavorCertain = true
	if r.flavor == "" && InCronDir(r.src.Path) && r.src.Host != nil {
		r.flavor = r.src.Host.Cron
	}
	if r.flavor != "" {
		return
	}

	// Syntax that only cronie and OpenBSD support also settles the question.
	for _, line := range lines {
		if usesCronieSyntax(strings.TrimSpace(line)) {
			r.flavor = Cronie
			return
		}
	}

	r.flavor = r.opts.FallbackCron // the flavor to assume if detection fails
	r.flavorCertain = false
}

func (r *crontabParser) isCertainlyDebian() bool { return r.flavor == Debian && r.flavorCertain }

// usesCronieSyntax reports whether a crontab line uses a feature that cronie has and Debian's cron lacks. Those are the
// RANDOM_DELAY variable, flags such as -n before the command, and random times such as 0~30.
func usesCronieSyntax(line string) bool {
	if strings.HasPrefix(line, "RANDOM_DELAY") {
		return true
	}
	// Random times would not parse, so replace them. The text after the schedule is also the end of the original line.
	_, rest, err := cutStandardSchedule(resolveRandomTimes(line))
	if err != nil {
		return false
	}
	_, afterUser, _ := cutWord(rest)
	hasFlagsAfterUser := guessUserColumn(rest) == columnPresent && flagsPattern.MatchString(afterUser)
	if flagsPattern.MatchString(rest) || hasFlagsAfterUser {
		return true
	}
	scheduleText := line[:len(line)-len(rest)]
	return strings.Contains(scheduleText, "~")
}

const debianHint = " (if this crontab is from Debian or Ubuntu: --cron debian)"

// cronFlavorHint returns a hint to append to a message, which tells the user how to select another cron implementation
// with --cron. It returns "" if the crontab's implementation is known for certain.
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
