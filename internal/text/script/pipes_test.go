package script

import (
	"strings"
	"testing"
)

func TestPipesThatHideFailure(t *testing.T) {
	for command, want := range map[string]string{
		"pg_dumpall --host /nowhere | gzip > /tmp/x.gz":                                  "pg_dumpall",
		"/usr/local/bin/backup 2>&1 | tee -a /var/log/backup.log":                        "backup",
		"/opt/sync.sh |& logger -t sync":                                                 "sync.sh",
		"report week | mail -s Report a@example.com":                                     "report",
		"cat x.sql | mysql shop | tee log":                                               "cat",
		"pg_dump a | gzip > a.gz; find /backup -mtime +7 -delete":                        "pg_dump, and more follows",
		"cd /srv; pg_dump a | gzip > a.gz":                                               "pg_dump",
		"pg_dump a | gzip > a.new && mv a.new a":                                         "pg_dump",
		"pg_dump a | gzip > a.gz || mail -s failed a@example.com < /dev/null":            "pg_dump",
		"for db in a b; do pg_dump $db | gzip > $db.gz; done":                            "pg_dump, and more follows",
		"dump() { pg_dump a | gzip; }\ndump > a.gz":                                      "pg_dump, and more follows",
		"if pg_dump a | gzip > a.gz; then rm a.old; fi":                                  "pg_dump",
		"mysql -N -e 'show databases' | while read db; do echo $db; done":                "mysql",
		"sh -c 'pg_dump a | gzip > a.gz'":                                                "pg_dump",
		`su - postgres -c "pg_dump $DB | gzip > $DB.gz"`:                                 "pg_dump",
		`docker exec db sh -c "mysqldump \"$DB\" | gzip" > x.gz`:                         "mysqldump",
		"ssh -p 22 db1 'pg_dump a | gzip' > a.gz":                                        "pg_dump",
		"ssh db1 pg_dump a | gzip > a.gz":                                                "ssh",
		"nice -n 10 sudo -u postgres timeout -k 5 1h env PGPORT=1 pg_dumpall | gzip > x": "pg_dumpall",
		"flock -n /run/lock /opt/dump | gzip > x":                                        "dump",
		"( cd /srv; tar c . ) | gzip > x":                                                "tar",
		"(tar c . || exit 1) | gzip > x":                                                 "tar",
		"$DUMP | gzip > x":                                                               "$DUMP",
		"set -e; tar c . | gzip > x":                                                     "tar",
		"echo start | tee log; curl -s http://a/b | jq .c > x":                           "curl",
		"backup 2>&1 | grep -v 'Removing leading'":                                       "backup",
		"bash +e -c 'tar c . | gzip > x'":                                                "tar",
		"bash -c 'tar c . | gzip > x'":                                                   "tar",

		"size=$(pg_dump a | tee a.sql | wc -c)":          "pg_dump",
		"ip=\"$(curl -s http://a/b | jq .c)\"; ping $ip": "curl, and more follows",

		"now=$(date | tr ' ' _)":                                        "",
		"date":                                                          "",
		"echo hello | mail -s Hi a@example.com":                         "",
		"grep x /var/log/syslog | wc -l":                                "",
		"ps aux | grep [n]ginx | awk '{print $2}'":                      "",
		"find / -name core | xargs rm -f":                               "",
		"curl -s http://a/health | grep -q ok || systemctl restart a":   "",
		"tar c . | head -c 100":                                         "",
		"set -o pipefail; pg_dump a | gzip > x":                         "",
		"set -euo pipefail\npg_dump a | gzip > x":                       "",
		"bash -o pipefail -c 'pg_dump a | gzip > x'":                    "",
		"bash -e -o pipefail -c 'pg_dump a | gzip > x; rm y'":           "",
		"bash -euo pipefail -c 'pg_dump a | gzip > x'":                  "",
		"ssh db1 \"bash -o pipefail -c 'pg_dump a | gzip'\" > x":        "",
		"pg_dump a | gzip > x; test ${PIPESTATUS[0]} = 0":               "",
		"(pg_dump a || echo failed) | mail -s Dump a@example.com":       "",
		"pg_dump a | gzip > x || true":                                  "",
		"psql -c \"select 'a' || 'b'\"":                                 "",
		"grep -E 'ssh|sh -c' /var/log/auth.log":                         "",
		"grep -c 'a | b' x":                                             "",
		"echo $(curl -s http://a/b | jq .c)":                            "",
		"if true; then ( |":                                             "",
		"pg_dump a | gzip > " + strings.Repeat("x", 90_000):             "pg_dump",
		"flock /run/lock | cat":                                         "",
		strings.Repeat("w | ", 8000) + "w":                              "",
		strings.Repeat("( ", 16000) + "a | b" + strings.Repeat(" )", 5): "",
	} {
		pipes := Parse(command, nil).pipes
		hidden := pipes.incurable
		if len(pipes.curable) > 0 {
			hidden = newIncurableFailure(pipes.curable[0].program, pipes.curable[0].hasLaterCommands)
		}
		got := hidden.Program
		if strings.Contains(hidden.Fix, " -e ") {
			got += ", and more follows"
		}
		if got != want {
			t.Errorf("%.100q: %q, want %q", command, got, want)
		}
	}
}

func TestHiddenFailureIsReportedOnlyIfItStaysHidden(t *testing.T) {
	for command, wantFix := range map[string]string{
		"pg_dump a | gzip > new && rm old":                 "",
		"pg_dump audit | gzip > new && rm old":             "",
		"set -eu\npg_dump a | gzip > new\nrm old":          "",
		"#!/bin/bash -e\npg_dump a | gzip > new\nrm old":   "",
		"pg_dump a | gzip > new || exit\nrm old":           "",
		"#!/usr/bin/python3\nprint(a | b)":                 "",
		"bash -ec 'pg_dump a | gzip > new; rm old'":        "",
		"zcat a.gz | file -":                               "",
		"cat a.sql | grep -v '^--' | psql":                 "bash -o pipefail",
		"pg_dump a | gzip > new\nrm old":                   "set -e",
		"#!/bin/sh\npg_dump a | gzip > new":                "bash in place of sh",
		"pg_dump a | grep -v '^--' | gzip > new":           "bash -o pipefail",
		"pg_dump a | gzip > new && ls -t | head -n 1":      "",
		"tar c . | gzip > a && sh -c 'pg_dump | gzip > b'": "bash -o pipefail",
	} {
		got, found := Parse(command, nil).HiddenFailure()

		if found != (wantFix != "") || (found && !strings.Contains(got.Fix, wantFix)) {
			t.Errorf("%q: got %+v, want the fix %q", command, got, wantFix)
		}
	}
}
