package crontab

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

// spool are the directories of personal crontabs; a file's name there is its user.
var spool = []string{"/var/spool/cron", "/var/spool/cron/crontabs", "/var/spool/cron/tabs", "/var/cron/tabs"}

// accounts are users that crontabs often name, and that are no programs.
var accounts = words(`root www-data nobody daemon apache nginx httpd postgres mysql redis mongodb elasticsearch git svn backup munin nagios
	icinga zabbix prometheus grafana jenkins gitlab-runner deploy ubuntu debian admin centos ec2-user list logcheck amavis clamav postfix
	mail news uucp proxy man games sync irc gnats smmsp tomcat rabbitmq kafka asterisk ntp puppet salt ansible vagrant app`)

// programs begin many commands; none of them is somebody's name.
var programs = words(`sh bash dash ksh zsh fish env cd test true false echo printf exec eval export source set if for while until case time
	nice ionice chrt taskset timeout flock sleep sudo su runuser setsid nohup systemd-run chronic logger find xargs ls cp mv rm ln mkdir touch
	chmod chown cat head tail sort grep sed awk cut date tar gzip bzip2 xz zip rsync scp ssh curl wget python python2 python3 perl php ruby
	node java docker podman kubectl make mysqldump mysql psql pg_dump redis-cli certbot systemctl service apt-get yum dnf run-parts
	logrotate mail sendmail ntpdate hwclock sync reboot shutdown git svn bundle rake wp drush salt-call puppet chef-client ansible-playbook`)

var accountName = regexp.MustCompile(`^[a-z_][a-z0-9_-]{0,31}$`)

func words(list string) []string { return strings.Fields(list) }

// findColumn reports whether the lines name a user between schedule and command. Where neither option nor path says it, the lines do.
func (r *reader) findColumn(lines []string) bool {
	dir, file := path.Split(r.src.Path)
	dir = path.Clean(dir)
	switch {
	case r.opts.System || r.opts.Personal:
		return r.opts.System
	case dir == "/etc" && file == "crontab" || path.Base(dir) == "cron.d":
		return true
	case slices.Contains(spool, dir):
		return false
	}
	with, without := 0, 0
	for _, line := range lines {
		if _, rest, err := r.cutSchedule(strings.TrimSpace(line)); err == nil {
			switch judgeColumn(rest) {
			case yes:
				with++
			case no:
				without++
			}
		}
	}
	if with > 0 && without > 0 {
		r.note(0, false, "some lines seem to name a user and others don't: read as if %s did; use --system or --personal to choose", map[bool]string{true: "all", false: "none"}[with > without])
	}
	return with > without
}

type verdict int

const (
	unsure verdict = iota
	yes
	no
)

// judgeColumn tells from what follows a schedule whether it begins with a user.
func judgeColumn(rest string) verdict {
	first, then, more := cutWord(rest)
	second, _, _ := cutWord(then)
	switch {
	case !more || !accountName.MatchString(first) || slices.Contains(programs, first):
		return no
	case slices.Contains(accounts, first):
		return yes
	case strings.HasPrefix(second, "/") || strings.HasPrefix(second, "(") || strings.HasPrefix(second, "["), slices.Contains(programs, second):
		return yes // a command, not what a program would be given
	}
	return unsure
}

// user gives whose jobs a personal crontab has.
func (r *reader) user() string {
	dir, file := path.Split(r.src.Path)
	if !r.hasUser && r.opts.User == "" && slices.Contains(spool, path.Clean(dir)) {
		return file
	}
	return r.opts.User
}
