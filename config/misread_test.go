package config

import (
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// checkEdit returns the result of an edit, on a cluster that has activated the text before it.
func checkEdit(t *testing.T, before, after string) *Result {
	t.Helper()
	active := loadYAML(before)
	if !active.OK() {
		t.Fatalf("the files before the edit have errors:\n%s", active)
	}
	revision := &model.Revision{
		Number: 1, FilesDigest: active.Digest, Settings: active.Settings, Files: active.UsedFiles,
	}
	definitions := map[model.Digest]*model.Job{}
	for _, job := range active.Jobs {
		encoded, _ := job.Encode()
		digest := model.DigestOf(encoded)
		definitions[digest], _ = model.DecodeJob(encoded)
		revision.Jobs = append(revision.Jobs, model.JobDigest{Name: job.Name, Digest: digest})
	}
	return loadYAML(after).CheckAgainst(revision, func(digest model.Digest) (*model.Job, bool) {
		job, ok := definitions[digest]
		return job, ok
	})
}

const (
	jobStart    = "j:\n  schedule: '@daily'\n  targets: a\n"
	pythonStart = "j:\n  min: 0\n  hour: 3\n  dom: '*'\n  mon: '*'\n  dow: '*'\n  targets: a\n"
	otherJob    = "other: {schedule: never, targets: a, command: c}\n"
)

// withCommand indents a job's keys, and adds a command if they have none.
func withCommand(keys string) string {
	if !strings.HasPrefix(keys, "command:") && !strings.HasPrefix(keys, "function:") {
		keys = "command: c\n" + keys
	}
	return indent(keys)
}

func TestMisreadTextIsAnErrorUnlessActiveJobHasIt(t *testing.T) {
	const reboot = "batch_size: 1\nreboot:\n  command: r\n"
	// The last line of each text must get the error, unless another one ends in two spaces.
	for _, keys := range []string{
		"runas: app", "Run-As: app", "serial: 1", "number_of_target: 1", "tz: Europe/Zurich", "depends_on: other",
		"enabled: false", "enabled: 'no'", "disabled: 1", "suspend: true", "on_success: other", "args: [--dry-run]",
		"unless: test -f /srv/done", "env:\n  KEY_FILE: ~/key",
		"environment: {A: b}", "notfy: [ops]", "shell: bash", "allow_overlap: true", "utc: false", "reboot: true",
		"catch_up: true", "stop_after_failures: 1", "timeout: 1:30", "saltpeter_maintenance: {global: true}",
		"env:\n  user: app", "use_wrapper: false\nenv: {A: b}", "env:\n  DIR: $HOME/backups", "env:\n  COLOR: #fff",
		"env:\n  JSON: {\"a\": 1}", "env:\n  purge: {schedule: never, targets: a, command: c}",
		"purge: {schedule: never, targets: a, command: c}",

		"user:", "user: ''", "batch_size:", "cwd:", "timeout: None", "user: None",
		"command: a\ncommand: b", "env: {A: a}\nenv: {B: b}", "targets: b", "user: a\nuser: b",
		reboot + "  check: a\n  check: b",

		"command: ! grep -q a b",
		"command: |\n  # Tidy up\n  #!/bin/bash -e  \n  tidy",
		"command: rsync –dry-run a b",
		"command: dump &gt; file",
		"command: salt-call state.apply queue=True",
		"command: grep \"a #b\" file",
		"command: >\n  cd /srv\n  rm -r cache",
		"command: >\n  rm -f backup.lock\n  $DIR/backup.sh",
		"command: >\n  apt-get update\n  /usr/local/bin/report",
		"command: >\n  apt-get update\n  systemctl restart app",
		"command: curl https://a/b?c=1&d=2",
		"command: rm --name=“a b”",
		"command: >\n  #!/usr/bin/python3\n  print(1)",
		"command: >\n  prune /srv\n    --keep-last 3",
		"command: >\n  rsync --delete\n    /srv /mnt",
		"command: >\n  dump\n    && prune",
		"command: |\n  prune /srv\n  --keep-last=3",
		"command: |\n  rsync --delete \\\n    # --verbose \\  \n    /srv /mnt",
		"command: |\n  rsync --delete \\\n    # not the uploads  \n    --exclude uploads",
		"command: |\n  rsync --delete \\   \n    /srv /mnt",
		"command: |\n  prune\n  if true; then  \n    report",
		"command: |\n  prune\n  echo 'done",
		"command: |\n  psql <<-END\n    select 1\n    END  \n  report",
		"command: |\n  #!/bin/sh\n  dump &> /dev/null && prune",
		"command: >\n  bash -c '\n  set -euo pipefail\n  export-all'",
		"command: >\n  sudo bash -c \"cd $DIR\n  prune\"",
		"command: sh -c 'dump &> /dev/null && prune'",
		"command: flock /run/lock sh -c '[[ -f a ]] && prune'",
		"command: flock --wait 60 /run/lock -c 'if prune; then'",
		"command: |\n" + strings.Repeat("  echo a long script\n", 2000) + "  --keep-last 3",
		reboot + "  check: >\n    curl localhost\n      --fail",
	} {
		t.Run(keys[:min(len(keys), 60)], func(t *testing.T) {
			misread := jobStart + withCommand(keys)
			lines := strings.Split(strings.TrimRight(misread, "\n"), "\n")
			wantLine := 1 + slices.IndexFunc(lines, func(line string) bool { return strings.HasSuffix(line, "  ") })
			if wantLine == 0 {
				wantLine = len(lines)
			}
			misread += otherJob

			for name, got := range map[string]*Result{
				"edited job":   checkEdit(t, jobStart+withCommand("")+otherJob, misread),
				"new job":      checkEdit(t, otherJob, misread),
				"config check": loadYAML(misread).CheckWithoutCluster(),
			} {
				isWanted := func(p model.Diagnostic) bool {
					return p.Level == LevelError && p.Line == wantLine && p.Hint != ""
				}
				if !slices.ContainsFunc(got.Diagnostics, isWanted) {
					t.Errorf("%s: got\n%swant an error with a hint in line %d", name, got, wantLine)
				}
			}
			for name, got := range map[string]*Result{
				"same files":      checkEdit(t, misread, misread),
				"another job":     checkEdit(t, misread, misread+"new: {schedule: never, targets: a, command: c}\n"),
				"another key":     checkEdit(t, misread, strings.Replace(misread, "j:\n", "j:\n  kill_grace: 5s\n", 1)),
				"first files":     loadYAML(misread).CheckAgainst(&model.Revision{}, noDefinitions),
				"Python's format": checkEdit(t, otherJob, pythonStart+withCommand(keys)+otherJob),
				"Python's check":  loadYAML(pythonStart + withCommand(keys) + otherJob).CheckWithoutCluster(),
			} {
				if !got.OK() || got.Counts.Warnings == 0 {
					t.Errorf("%s: got\n%swant only a warning", name, got)
				}
			}
		})
	}
}

func noDefinitions(model.Digest) (*model.Job, bool) { return nil, false }

func TestSoundTextIsNoError(t *testing.T) {
	for _, keys := range []string{
		"owner: db-team\nteam: db\ntags: [a]\nticket: 12\npriority: high\nenvironment: production\nhost: db1",
		"enabled: true", "_runas: app", "timeout: 5m\ntimeout: 10m", "user: a\nuser: a", "user: ~", "env:",
		"shell: /bin/sh",
		"description: None", "reboot: false", "utc: true", "env: {USER: a, year: 2027, PASSWORD: a$b}",
		"env: {PGPASSWORD: a$HOME, GIT_SSH_COMMAND: ssh -i $HOME/key}",
		"command: echo “done”",
		"command: logger backup – done; cp /srv/Ann’s.pdf /mnt",
		"command: >\n  certbot renew --deploy-hook\n  /usr/local/bin/reload.sh",
		"command: >\n  php8.3 -d memory_limit=1G\n  /srv/app/bin/console app:sync",
		"command: >\n  unzip -t a.zip\n  /opt/app/bin/app.jar",
		"command: >\n  envdir /etc/env\n  /usr/local/bin/wal-g",
		"command: >\n  sudo -u db\n  pg_dump shop",
		"command: |\n  # Don’t change this\n  mail root <<END\n  “done”\n  END",
		"command: sed 's/&lt;/</' a",
		"command: >\n  dump &&\n    prune",
		"command: >\n  prune /srv \\\n    --keep-last 3",
		"command: >\n  dump;\n    prune",
		"command: >\n  if true; then\n    dump\n    prune\n  fi",
		"command: >\n  dump\n\n  prune",
		"command: |\n  dump\n    prune",
		"command: |\n  rsync a b \\\n    # --verbose\n  report",
		"command: |\n  # rsync a \\\n  #   b\n  report",
		"command: |\n  cat <<END\n  --keep-last 3\n  END",
		"command: |\n  case $1 in\n    --all) dump ;;\n  esac",
		"command: echo $(( 1 $op 2 ))",
		"command: >\n  rm -f /srv/a.log\n  /srv/b.log",
		"command: >\n  sudo -u app\n  /opt/bin/backup",
		"command: >\n  flock /run/lock timeout 1h\n  /opt/backup.sh",
		"command: flock -n /run/lock psql -d app -c 'SELECT refresh()'",
		"command: runuser -u postgres -- psql -c 'SELECT count(*) FROM t'",
		"command: flock -n /run/lock -c 'source venv/bin/activate && report'",
		"command: backup\nenv: {DEST: 'backup@nas:~/dumps', BASH_ENV: ~/.bashrc}",
		"command: backup\nenv: {HOST: db1, URL: 'postgres://app:s3cret@$HOST/app'}",
		"command: backup\nexcept:\n# - 2027-12-25",
		"command: >\n  bash -e\n  backup.sh",
		"command: >\n  chmod +x\n  a.sh\n  b.sh",
		"command: >\n  install -m 755 tool\n  /usr/local/bin/tool",
		"command: >\n  rsync -a build/\n  /usr/local/bin/",
		"command: >\n  ssh db1\n  /usr/local/bin/backup",
		"command: >\n  docker run --rm -d image\n  /bin/report",
		"command: >\n  find /srv -exec\n  /bin/rm {} +",
		"command: >\n  bash -c '\n  set -e;\n  dump'",
		"command: sh -c \"echo $RANDOM ${A/b/c}\"",
		"command: bash -c 'dump &> /dev/null'",
		"command: docker exec db sh -c 'echo $HOSTNAME'",
		"command: |\n  #!/usr/bin/python3\n  if a: print(\"it's\", {1,2})\n  -1",
		"command: |\n  Get-Item a | % { $_ }\n  -1\nshell: pwsh",
	} {
		if got := loadYAML(jobStart + withCommand(keys)).CheckWithoutCluster(); !got.OK() {
			t.Errorf("%s\ngot %s", keys, got)
		}
	}
}

func TestEditOfJobWithMisreadText(t *testing.T) {
	for _, test := range []struct {
		name, before, after string
		wantOK              bool
	}{
		{"another variable", "env: {user: app, A: a}", "env: {user: app, A: b}", true},
		{"its value", "runas: app", "runas: web", false},
		{"the key that covered it", "runas: app\nuser: app", "runas: app", false},
		{"the wrapper", "env: {A: b}", "env: {A: b}\nuse_wrapper: false", false},
	} {
		t.Run(test.name, func(t *testing.T) {
			got := checkEdit(t, jobStart+withCommand(test.before), jobStart+withCommand(test.after))

			if got.OK() != test.wantOK {
				t.Errorf("got\n%swant valid = %t", got, test.wantOK)
			}
		})
	}
}

func TestJobThatLosesItsName(t *testing.T) {
	const before = `saltpeter_config:
  debug: false
first:
  schedule: '@daily'
  targets: a
  command: first
.dump: &dump
  schedule: '@daily'
  targets: a
  command: dump $DB
shop:
  <<: *dump
  env:
    DB: shop
wiki:
  <<: *dump
  env:
    DB: wiki
plain:
  <<: *dump
slow:
  <<: *dump
  timeout: 5h
defaults: &defaults
  user: app
last:
  schedule: '@weekly'
  targets: b
  command: last
web: {<<: *defaults, schedule: never, targets: a, command: web}
`
	const wiki = "wiki:\n  <<: *dump\n  env:\n    DB: wiki\n"
	for _, test := range []struct {
		name   string
		edits  []string
		wantOK bool
	}{
		{"below the settings", []string{"first:", "#first:"}, false},
		{"with a shared command", []string{"\nwiki:", "\n#wiki:"}, false},
		{"beside an edit of the command", []string{"\nwiki:", "\n#wiki:", "dump $DB", "dump -v $DB"}, false},
		{"with only other keys", []string{"slow:", "#slow:"}, false},
		{"below a template", []string{"last:", "#last:"}, false},
		{"under env", []string{wiki, "    " + strings.ReplaceAll(wiki, "\n ", "\n     ")}, false},
		{"under a job", []string{wiki, "  " + strings.ReplaceAll(wiki, "\n ", "\n   ")}, false},

		{"deleted", []string{wiki, ""}, true},
		{"commented out", []string{wiki, "#" + strings.ReplaceAll(wiki, "\n ", "\n# ")}, true},
		{"renamed", []string{"wiki:", "docs:"}, true},
		{"replaces another", []string{"shop:\n  <<: *dump\n  env:\n    DB: shop\nwiki:", "shop:"}, true},
		{"deleted beside a repeated timeout", []string{wiki, "", "5h\n", "5h\n  timeout: 6h\n"}, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			got := checkEdit(t, before, strings.NewReplacer(test.edits...).Replace(before))

			if got.OK() != test.wantOK {
				t.Errorf("got\n%swant valid = %t", got, test.wantOK)
			}
		})
	}
}

func TestNewEntryThatIsMisread(t *testing.T) {
	for entry, wantOK := range map[string]bool{
		"j: {cron: '0 3 * * *', targets: a, command: c}":     false,
		"j: {shedule: '@daily', targets: a, command: c}":     false,
		"j: {schedule: never, targets: a, command: ls a, b}": false,
		"j: {depends_on: other, targets: a, command: c}":     false,
		".j: {cron: '0 3 * * *', targets: a, command: c}":    true,
		"j: {_schedule: '@daily', targets: a, command: c}":   true,
		"j: {targets: a, command: c}":                        true,
		"j: {min: 0, huor: 3, targets: a, command: c}":       true,
	} {
		if got := checkEdit(t, otherJob, otherJob+entry); got.OK() != wantOK {
			t.Errorf("%s: got\n%swant valid = %t", entry, got, wantOK)
		}
	}
}

func TestBlankFileIsAnErrorIfItHadContent(t *testing.T) {
	for _, test := range []struct {
		text        string
		activeFiles []string
		wantOK      bool
	}{
		{"", []string{"a.yaml", "b.yaml"}, false},
		{"\ufeff \r\n\n", []string{"a.yaml", "b.yaml"}, false},
		{"---\n", []string{"a.yaml", "b.yaml"}, false},
		{"# backup:\n#   command: c\n", []string{"a.yaml", "b.yaml"}, true},
		{"", []string{"a.yaml"}, true},
	} {
		files := Parse([]File{{"a.yaml", []byte(otherJob)}, {"b.yaml", []byte(test.text)}})

		got := files.CheckAgainst(&model.Revision{Number: 1, Files: test.activeFiles}, noDefinitions)

		if got.OK() != test.wantOK || got.IsMaintenanceComplete != test.wantOK {
			t.Errorf("%+v: got\n%sand MaintenanceWhole = %t", test, got, got.IsMaintenanceComplete)
		}
	}
}

func TestCheckListsCommandsThatNeedMoreThanPlainShell(t *testing.T) {
	for keys, want := range map[string]string{
		"command: pg_dump a | gzip":                                "j.command: runs with pipefail",
		"command: pg_dump a &> log":                                "j.command: runs with Bash, because of &>",
		"command: \"#!/usr/bin/python3 -u\\nprint(1)\"":            "j.command: runs with /usr/bin/python3 -u",
		"function: file.remove /srv/a":                             "j.function: fails if the function returns False",
		"batch_size: 1\nreboot: {command: r, check: curl a | tee}": "j.reboot.check: runs with pipefail",
		"command: report | head":                                   "",
		"function: state.apply":                                    "",
	} {
		files := loadYAML(jobStart + withCommand(keys))

		got := files.CheckWithoutCluster()

		if len(files.RunnerNotes) != min(len(want), 1) || !strings.Contains(got.String(), want) ||
			got.Counts.Warnings > 0 {
			t.Errorf("%s: got\n%swant %q", keys, got, want)
		}
	}
}
