package crontab

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/config"
)

func convertPersonal(text string) ([]Job, []Note) {
	return Convert([]Source{{Name: "c", Machine: "m", Text: []byte(text)}}, Options{LacksUserColumn: true})
}

// Each command is there twice, because a name that is in use takes further words.
func TestNamesHaveNoCredentials(t *testing.T) {
	for command, want := range map[string]string{
		"curl -fu admin:secret http://host/tick":    "curl curl-2",
		"curl https://host/ping/secret":             "curl curl-2",
		"wget https://admin:secret@host":            "wget wget-2",
		"echo secret | kinit":                       "echo echo-2",
		"redis-cli -a secret save":                  "redis-cli redis-cli-2",
		"upload S3cret":                             "upload upload-2",
		"dump --key /secret shop":                   "dump dump-2",
		"sudo -u secret nice -n 5 /opt/dump.sh all": "dump dump-all",
		"flock -n /run/secret python3 -u report.py": "report report-2",
		"find /srv/cache -name secret":              "find-cache find-cache-2",
		"run-parts --report /etc/cron.daily":        "run-parts-cron-daily run-parts-cron-daily-2",
		"bash -c 'dump secret'":                     "dump dump-2",
		"/sbin/service apache2 stop":                "apache2 apache2-stop",
	} {
		jobs, _ := convertPersonal("@daily " + command + "\n@weekly " + command + "\n")
		if got := jobs[0].Name + " " + jobs[1].Name; got != want {
			t.Errorf("%s: names = %s, want %s", command, got, want)
		}
	}
}

func TestCommentsOfManagedCrontab(t *testing.T) {
	jobs, notes := convertPersonal(`# Lines below here are managed by Salt, do not edit
# SALT_CRON_IDENTIFIER:upload --token secret
0 1 * * * upload --token secret
# Dumps the shop SALT_CRON_IDENTIFIER:dump
#DISABLED#0 2 * * * mysqldump shop
# Renews them SALT_CRON_IDENTIFIER:certificates
0 3 * * * renew
#Ansible: old
#@daily old secret
0 4 * * * tick &> /dev/null
# login secret
0 5 * * * login secret
# /opt/old secret
0 6 * * * new
`)
	var got []string
	for _, j := range jobs {
		got = append(got, j.Name+":"+j.Description)
	}
	if want := []string{"upload:", "certificates:Renews them", "tick:", "login:", "new:"}; !slices.Equal(got, want) {
		t.Errorf("names and descriptions = %q, want %q", got, want)
	}
	if len(notes) != 1 || notes[0].Line != 10 || !strings.Contains(notes[0].Text, "Bash, because of &>") {
		t.Errorf("notes = %v, want one about &>", notes)
	}
}

func TestJobOfTenThousandMachinesIsSplit(t *testing.T) {
	var sources []Source
	for i := range 10_000 {
		machine := fmt.Sprintf("web-%05d.example.org", i)
		sources = append(sources, Source{Name: "c", Machine: machine, Text: []byte("@daily backup\n")})
	}
	jobs, _ := Convert(sources, Options{LacksUserColumn: true})
	text, err := EncodeYAML(jobs)
	result := config.Parse([]config.File{{Name: "c.yaml", Data: text}})
	var machines []string
	for _, j := range result.Jobs {
		machines = append(machines, j.Targets...)
	}
	if err != nil || !result.OK() || len(machines) != len(sources) || len(slices.Compact(machines)) != len(sources) {
		t.Errorf("the jobs have %d machines, %v, %.300s; want each machine once", len(machines), err, result)
	}
}

func TestNameHasScriptAndTask(t *testing.T) {
	const variables = "PY=/srv/venv/bin/python3.13\nMANAGE=python -u /srv/manage.py\nLOOP=sh -c $LOOP\n"
	for _, tc := range []struct{ command, want string }{
		{"cd /srv && php bin/console app:invoices", "console-app-invoices"},
		{"php8.4 -d memory_limit=1G bin/console --env prod --no-debug app:x", "console-app-x"},
		{"php /srv/artisan schedule:run >> /dev/null", "artisan-schedule-run"},
		{"php -f /srv/cron", "cron"},
		{"$PY manage.py send_reminders", "manage-send_reminders"},
		{`"${PY}" -m reports.daily`, "reports-daily"},
		{"nice $MANAGE clearsessions", "manage-clearsessions"},
		{"$UNKNOWN manage.py check", "manage-check"},
		{"python3 -u /opt/jobs/reindex", "reindex"},
		{"python3 -W ignore jobs/reindex", "reindex"},
		{"/bin/sh -e /opt/jobs/rotate", "rotate"},
		{"sh /opt/billing/run.sh", "run"},
		{`"$HOME/bin/rotate.sh"`, "rotate"},
		{"java -Xmx1g -jar /opt/billing.jar", "billing"},
		{"make -C /srv/site publish", "publish"},
		{"npm run sitemap", "sitemap"},
		{"systemctl restart nginx", "restart-nginx"},
		{"docker exec -u www shop php artisan queue:prune", "shop-artisan-queue-prune"},
		{"/bin/bash -l -c 'cd /srv && RAILS_ENV=production bundle exec rake db:trim --silent'", "db-trim"},
		{`bash -l -c 'bin/rails runner -e production '\''Report.send'\'''`, "rails-runner-Report-send"},
		{`su - app -c "rake 'mail:digest[a,b]'"`, "mail-digest"},
		{"flock -n /run/lock -c /opt/sweep", "sweep"},
		{"saltpeter_config", "saltpeter-config"},
		{strings.Repeat("x", 300), strings.Repeat("x", maxNameLength)},
		{"$LOOP", "sh"},
	} {
		t.Run(tc.want, func(t *testing.T) {
			jobs, notes := convertPersonal(variables + "@daily " + tc.command + "\n")

			if len(jobs) != 1 || jobs[0].Name != tc.want {
				t.Errorf("%s: jobs = %+v, notes = %v; want one named %s", tc.command, jobs, notes, tc.want)
			}
		})
	}
}

func TestCollidingNamesHaveNoPasswords(t *testing.T) {
	for _, command := range []string{
		"login secret",
		"/opt/dump.sh shop admin secret",
		"/opt/start.sh secret",
		"/opt/run secret",
		"sh /opt/run secret",
		"python3 login.py secret",
		"python3 login.py run secret",
		"python3 --unknown login secret",
		"python3 -c 'import login' secret",
		"python3 - secret",
		"python3 $UNKNOWN secret",
		"$UNKNOWN secret",
		"login $TOKEN",
		"php bin/console user:password admin secret",
		"php artisan --key secret",
		"rake login[secret] KEY=secret",
		"docker run --rm image secret",
		"bash -c 'login $1' - secret",
		"sh login.sh -c secret",
		"sudo -u app flock /run/lock login -c secret",
		"node https://host/secret.js",
		"curl https://host/secret.php",
		"curl $SITE/ping/secret",
	} {
		t.Run(command, func(t *testing.T) {
			text := "TOKEN=/secret\n"
			for hour := range 6 {
				text += fmt.Sprintf("0 %d * * * %s\n", hour, command)
			}

			jobs, _ := convertPersonal(text)

			if len(jobs) != 6 {
				t.Fatalf("got %d jobs, want 6", len(jobs))
			}
			for _, job := range jobs {
				if strings.Contains(job.Name, "secret") {
					t.Fatalf("a job is named %s", job.Name)
				}
			}
		})
	}
}
