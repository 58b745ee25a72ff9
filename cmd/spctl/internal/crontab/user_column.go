package crontab

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// A system crontab has a user column between the schedule and the command, and a personal crontab doesn't:
//
//	30 2 * * * root /usr/local/bin/backup
//	30 2 * * * /usr/local/bin/backup
//
// A copied file doesn't show which kind it is, so the importer may have to guess from the words after the schedule.

// spoolDirs are the directories that hold personal crontabs. Each file there is named after its user.
var spoolDirs = []string{"/var/spool/cron", "/var/spool/cron/crontabs", "/var/spool/cron/tabs", "/var/cron/tabs"}

// commonUsers are user names that often appear in system crontabs.
var commonUsers = []string{
	"root", "www-data", "nobody", "daemon", "apache", "nginx", "httpd", "postgres", "mysql", "redis", "mongodb",
	"elasticsearch", "git", "svn", "backup", "munin", "nagios", "icinga", "zabbix", "prometheus", "grafana",
	"jenkins", "gitlab-runner", "deploy", "ubuntu", "debian", "admin", "centos", "ec2-user", "list", "logcheck",
	"amavis", "clamav", "postfix", "mail", "news", "uucp", "proxy", "man", "games", "sync", "irc", "gnats", "smmsp",
	"tomcat", "rabbitmq", "kafka", "asterisk", "ntp", "puppet", "salt", "ansible", "vagrant", "app",
}

// commonPrograms are programs and shell keywords that often begin a command. A line that has one of them directly after
// its schedule probably has no user column.
var commonPrograms = []string{
	"sh", "bash", "dash", "ksh", "zsh", "fish", "env", "cd", "test", "true", "false", "echo", "printf", "exec",
	"eval", "export", "source", "set", "if", "for", "while", "until", "case", "time", "nice", "ionice", "chrt",
	"taskset", "timeout", "flock", "sleep", "sudo", "su", "runuser", "setsid", "nohup", "systemd-run", "chronic",
	"logger", "find", "xargs", "ls", "cp", "mv", "rm", "ln", "mkdir", "touch", "chmod", "chown", "cat", "head",
	"tail", "sort", "grep", "sed", "awk", "cut", "date", "tar", "gzip", "bzip2", "xz", "zip", "rsync", "scp", "ssh",
	"curl", "wget", "python", "python2", "python3", "perl", "php", "ruby", "node", "java", "docker", "podman",
	"kubectl", "make", "mysqldump", "mysql", "psql", "pg_dump", "redis-cli", "certbot", "systemctl", "service",
	"apt-get", "yum", "dnf", "run-parts", "logrotate", "mail", "sendmail", "ntpdate", "hwclock", "sync", "reboot",
	"shutdown", "git", "svn", "bundle", "rake", "wp", "drush", "salt-call", "puppet", "chef-client",
	"ansible-playbook",
}

// programsLikeUsers are common program names that can also be user names.
var programsLikeUsers = []string{"test", "node", "java", "ruby", "docker", "podman", "service", "rsync", "wp", "logger"}

// accountPattern matches any word that could be the name of an account, including DOMAIN\user, user@domain and BSD's
// user:group.
var accountPattern = regexp.MustCompile(`^[\pL\d_][\pL\d_.@:\\/-]*\$?$`)

// cronFlagPattern matches the options that some crons accept between the user and the command.
var cronFlagPattern = regexp.MustCompile(`^-[nqs]$`)

// userNamePattern matches a conventional Unix user name.
var userNamePattern = regexp.MustCompile(`^[a-z_][a-z0-9_-]{0,31}$`)

// detectUserColumn reports whether the crontab has a user name between the schedule and the command. It checks the
// options first, then the file's path. As a last resort, it guesses from the majority of the lines.
func (r *crontabParser) detectUserColumn(lines []string) bool {
	dir, file := path.Split(r.src.Path)
	dir = path.Clean(dir)
	switch {
	case r.opts.HasUserColumn || r.opts.LacksUserColumn:
		return r.opts.HasUserColumn
	case (dir == "/etc" && file == "crontab") || path.Base(dir) == "cron.d":
		return true
	case slices.Contains(spoolDirs, dir):
		return false
	}
	r.isUserColumnGuessed = true
	return r.mostLinesHaveUserColumn(lines)
}

// mostLinesHaveUserColumn guesses whether the crontab has a user column, by a majority vote of its lines. Ambiguous
// lines don't vote. It adds a note for the user if the lines disagree, or if all of them are ambiguous.
func (r *crontabParser) mostLinesHaveUserColumn(lines []string) bool {
	var withUser, withoutUser, unclear int
	for _, line := range lines {
		_, rest, err := r.cutSchedule(strings.TrimSpace(line))
		if err != nil {
			continue
		}
		switch guessUserColumn(rest) {
		case columnPresent:
			withUser++
		case columnAbsent:
			withoutUser++
		case columnUnknown:
			unclear++
		}
	}

	if unclear > 0 && withUser == 0 && withoutUser == 0 {
		r.addNote(wholeFile,
			"the word after the schedule could be a user or a program: assuming a program; "+
				"use --system or --personal to choose")
	}
	if withUser > 0 && withoutUser > 0 {
		majority := "none"
		if withUser > withoutUser {
			majority = "all"
		}
		r.addNote(wholeFile,
			"some lines seem to name a user and others don't: assuming %s do; use --system or --personal to choose",
			majority)
	}
	return withUser > withoutUser
}

// userColumnGuess is a guess about whether one crontab line has a user column.
type userColumnGuess int

const (
	columnUnknown userColumnGuess = iota
	columnPresent
	columnAbsent
)

// guessUserColumn guesses whether the text after a line's schedule begins with a user name.
func guessUserColumn(afterSchedule string) userColumnGuess {
	first, afterFirst, hasMore := cutWord(afterSchedule)
	second, _, _ := cutWord(afterFirst)
	isUser := slices.Contains(commonUsers, first)
	isProgram := slices.Contains(commonPrograms, first)
	switch {
	case !hasMore || !userNamePattern.MatchString(first):
		return columnAbsent
	case isUser && isProgram:
		return guessUserOrProgram(first, second)
	case isProgram:
		return columnAbsent
	case isUser:
		return columnPresent
	case strings.HasPrefix(second, "-"):
		return columnAbsent // a command does not begin with an option
	case startsLikeCommand(second) || slices.Contains(commonPrograms, second):
		return columnPresent // the second word looks like a command, not like an argument
	}
	return columnUnknown
}

// guessUserOrProgram guesses whether a crontab line has a user column, given the first two words after the schedule. It
// handles the case where the first word could be either a user or a program, such as "git".
func guessUserOrProgram(first, second string) userColumnGuess {
	switch {
	case first == "sync": // the only such program whose first argument is a path
		return columnAbsent
	case startsLikeCommand(second):
		return columnPresent
	case slices.Contains(commonPrograms, second):
		return columnUnknown // it can also be a subcommand, as in "git svn"
	}
	return columnAbsent
}

// startsLikeCommand reports whether word begins an absolute path, a subshell or a test.
func startsLikeCommand(word string) bool {
	return strings.HasPrefix(word, "/") || strings.HasPrefix(word, "(") || strings.HasPrefix(word, "[")
}

// checkUserColumn reports whether the first word after a line's schedule can be a user name. If it can't,
// checkUserColumn adds a note that the line was not converted.
func (r *crontabParser) checkUserColumn(line int, afterSchedule string) bool {
	first, afterFirst, _ := cutWord(afterSchedule)
	second, _, _ := cutWord(afterFirst)
	if first == "" || slices.Contains(commonUsers, first) {
		return true // the caller reports a line that ends after its schedule
	}

	isFollowedByOption := strings.HasPrefix(second, "-") && !cronFlagPattern.MatchString(second)
	if isProgramButNeverUser(first) || isFollowedByOption || !accountPattern.MatchString(first) {
		r.addSkipNote(line, "the user is missing: add one, such as root, between the schedule and %q", first)
		return false
	}
	if slices.Contains(commonPrograms, first) {
		r.addNote(line, "%q is read as the user; if it is the command, add a user before it", first)
	}
	return true
}

func isProgramButNeverUser(word string) bool {
	canBeUser := slices.Contains(commonUsers, word) || slices.Contains(programsLikeUsers, word)
	return slices.Contains(commonPrograms, word) && !canBeUser
}

// defaultUser returns the user for lines that have no user column. It is Options.User, if set. Otherwise, a crontab in
// cron's spool directory belongs to the user that the file is named after.
func (r *crontabParser) defaultUser() string {
	dir, file := path.Split(r.src.Path)
	if !r.hasUserColumn && r.opts.User == "" && slices.Contains(spoolDirs, path.Clean(dir)) {
		return file
	}
	return r.opts.User
}
