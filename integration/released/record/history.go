package main

import (
	"fmt"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/integration/released"
)

// never is a schedule that all releases accept, and that is not due for decades.
const never = "schedule: '0 0 0 1 1 * 2098'"

// settings and jobs hold the lines of the configuration, by the release that first knew their keys. Nothing listens at
// the webhook's port, so its messages stay pending.
var (
	settings = map[string]string{
		"78eab0a": `
  launcher: local
  local_minions: [m1, m2, m3]
  default_wrapper_path: /srv/bin/sp_wrapper
  default_wrapper_logdir: /srv/wrapper-log
  history_age: 3650d`,
		"043a218": `
  resources: {disk: 1}
  calendars: {holidays: [1 jan, 2098-01-06]}`,
	}
	jobs = map[string]string{
		"78eab0a": `
tick: {OFTEN, targets: 'm[12]', command: 'echo "$SP_JOB_INSTANCE"', misfire_grace: 0}
slow: {OFTEN, targets: m3, command: sleep 2.5, misfire_grace: 0}
paused: {OFTEN, targets: m1, command: 'true', misfire_grace: 0}
bytes: {NEVER, targets: 'm*', command: 'printf "\377\000 10%%\r100%%\nä without a newline"'}
cut: {NEVER, targets: m1, command: seq 30000, output_limit: 64KiB}
failing: {NEVER, targets: 'm[12]', command: '[ $SP_MACHINE_ID = m1 ] || { echo disk full; exit 28; }'}
timeout: {NEVER, targets: m1, command: sleep 600, timeout: 1}
batches: {NEVER, targets: 'm*', batch_size: 1, command: 'echo $COLOR', env: {COLOR: light blue}}
nothing: {NEVER, targets: 'none*', command: 'true'}
endless: {NEVER, targets: m2, command: 'echo begun; sleep 3000', timeout: 0}
open: {NEVER, targets: m2, command: 'echo begun; sleep 3000', timeout: 0}`,
		"0a89896": `
saltpeter_notify: {ops: {webhook: 'http://127.0.0.1:1/'}}
retried: {NEVER, targets: 'm[12]', command: exit 3, retry: {times: 1, delay: 1s}, notify: [ops]}
follower: {after: batches, targets: m1, command: 'true'}
awaits-retry: {NEVER, targets: m1, command: exit 4, retry: {times: 1, delay: 7d}}`,
		"043a218": `
deploy: {schedule: never, targets: 'm*', command: 'echo "$VERSION"', parameters: {VERSION: '[0-9.]+'}, uses: disk}
rescue: {after_failure: retried, targets: m1, command: 'echo "$SP_AFTER"'}
month-end: {schedule: '0 0 18 LW * * 2098', except: holidays, timezone: Europe/Zurich, targets: m1, command: 'true'}`,
		"24376b6": `
planned: {NEVER, targets: m1, command: 'true', description: Starts at a planned time, catch_up: 1h}`,
		"19fe39c": `
patch: {NEVER, targets: 'm[12]', batch_size: 1, command: echo patched, reboot: {if: 'false', command: 'true'}}`,
		"3ee0a09": `
listed: {schedule: ['0 0 3 * * mon 2098', '0 30 18 2 * * 2098'], targets: m1, command: 'true'}`,
	}
)

// writeConfig writes the configuration. Three of its jobs are due every second while isBusy is true.
func (c *cluster) writeConfig(isBusy bool) {
	settingsText, jobsText := "saltpeter_config:", ""
	for _, commit := range released.Commits {
		if c.has(commit) {
			settingsText += settings[commit]
			jobsText += jobs[commit]
		}
	}
	often := never
	if isBusy {
		often = "schedule: '* * * * * *'"
	}
	text := strings.NewReplacer("OFTEN", often, "NEVER", never).Replace(settingsText + jobsText + "\n")
	check(os.WriteFile(dir+"/config/jobs.yaml", []byte(text), 0o644))
}

type runInfo struct {
	ID, Job string
	Ended   string
	Counts  struct{ Started int }
}

type list[T any] struct{ Items []T }

// start starts a job, and returns the ID of its run.
func (c *cluster) start(args ...string) string {
	return decode[runInfo](c.spctl(append([]string{"start", "-o", "json"}, args...)...)).ID
}

// startEndless starts a job, and returns the ID of its run once the command has printed something.
func (c *cluster) startEndless(job string) string {
	id := c.start(job)
	waitUntil("the output of "+id, func() bool {
		output, _ := c.get("runs/" + id + "/machines/m2/output?format=raw")
		return len(output) > 0
	})
	return id
}

func (c *cluster) awaitRuns(query string, count int) {
	c.await("runs?"+query, func(runs list[runInfo]) bool { return len(runs.Items) >= count })
}

func (c *cluster) awaitIdle() {
	c.await("runs?state=unfinished", func(runs list[runInfo]) bool { return len(runs.Items) == 0 })
}

// makeHistory starts the jobs, and changes what operators change. It is called twice, with the rounds 1 and 2.
func (c *cluster) makeHistory(round int) {
	c.writeConfig(true)
	c.spctl("config", "reload")
	c.spctl("jobs", "pause", "paused", "--reason", fmt.Sprint("round ", round))
	c.spctl("maintenance", "on", "-m", fmt.Sprint("old-", round), "--for", "3000d", "--reason", "broken disk")
	created := c.spctl("token", "create", fmt.Sprint("admin-", round), "--role", "admin", "-o", "json")
	if c.token == "" {
		c.token = decode[struct{ Token string }](created).Token
	}
	c.spctl("token", "create", fmt.Sprint("revoked-", round), "--role", "viewer")
	c.spctl("token", "revoke", fmt.Sprint("revoked-", round))

	for _, job := range []string{"bytes", "cut", "failing", "timeout", "batches", "nothing"} {
		c.start(job, "--note", fmt.Sprint("round ", round))
	}
	c.spctl("kill", c.startEndless("endless"))
	if c.has("0a89896") {
		c.start("retried")
		c.awaitRuns("job=retried&state=failed", 2*round)
		c.spctl("jobs", "known", "retried", "a disk is ordered")
	}
	if c.has("043a218") {
		c.start("deploy", fmt.Sprint("VERSION=1.", round))
		c.spctl("exec", "m[12]", "--background", "-y", "--", "echo", "once")
	}
	if c.has("24376b6") {
		c.start("planned", "--at", timeIn(3*time.Second))
		c.start("planned", "--at", timeIn(time.Duration(round)*100*24*time.Hour))
		c.awaitRuns("job=planned&state=ok", round)
	}
	if c.has("19fe39c") {
		c.start("patch", "-y")
	}
	c.awaitRuns("job=slow&state=ok", 2*round)

	c.writeConfig(false)
	c.spctl("config", "reload")
	c.awaitIdle()
}

func timeIn(d time.Duration) string { return time.Now().Add(d).UTC().Format(time.RFC3339) }

// leaveWorkPending starts a run that doesn't end, and one whose retry is a week away.
func (c *cluster) leaveWorkPending() {
	if c.has("0a89896") {
		c.start("awaits-retry")
		c.awaitIdle()
	}
	c.startEndless("open")
}

// askEverything records the answers that show what the cluster has stored.
func (c *cluster) askEverything() released.Record {
	record := released.Record{Token: c.token}
	ask := func(path string, isInBackup bool) []byte {
		body := must(c.get(path))
		record.Answers = append(record.Answers, released.Answer{Path: path, Body: body, IsInBackup: isInBackup})
		return body
	}

	for _, job := range decode[list[struct{ Name string }]](must(c.get("jobs"))).Items {
		// A restore ends the runs that are unfinished, and cancels what is pending.
		isAtRest := job.Name != "open" && job.Name != "awaits-retry" && job.Name != "planned"
		ask("jobs/"+job.Name, isAtRest)
		ask("jobs/"+job.Name+"/skips", true)
		ask("jobs/"+job.Name+"/next?after=2098-01-01T00:00:00Z&n=3", true)
	}
	for _, run := range decode[list[runInfo]](ask("runs?limit=1000", false)).Items {
		path := "runs/" + url.PathEscape(run.ID)
		ask(path, run.Ended != "" && run.Job != "awaits-retry")
		for _, target := range decode[list[struct{ Machine string }]](ask(path+"/machines", run.Ended != "")).Items {
			ask(path+"/machines/"+target.Machine+"/output?format=raw", true)
		}
	}
	ask("maintenance", true)
	ask("config/history", true)
	ask("tokens?all=1", false)
	ask("events?since=0&follow=false", false)
	if c.has("24376b6") {
		ask("planned-starts", false)
	}
	return record
}
