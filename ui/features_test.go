package ui

import (
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

// assertPageContains fetches a page, checks that it has status 200 and contains all texts, and returns its body.
func assertPageContains(t *testing.T, h http.Handler, path string, texts ...string) string {
	t.Helper()
	w := get(t, h, path)
	if w.Code != http.StatusOK {
		t.Errorf("%s: status = %d, want 200", path, w.Code)
	}
	for _, text := range texts {
		if !strings.Contains(w.Body.String(), text) {
			t.Errorf("%s does not contain %q", path, text)
		}
	}
	return w.Body.String()
}

func newDeployFleet() *fakeFleet {
	f := newSampleFleet()
	f.AddJob("deploy", func(j *model.JobStatus) {
		j.Job.Parameters = map[string]string{"COLOR": "blue|green", "VERSION": `\d+\.\d+`}
		j.Job.Env = map[string]string{"COLOR": "blue"}
	})
	return f
}

func TestStartFormSetsParameters(t *testing.T) {
	const job = "/ui/jobs/deploy"
	f := newDeployFleet()
	h := newHandler(t, f)
	page := assertPageContains(t, h, job, "blue or green", `name="set-COLOR" value="blue"`,
		`name="set-VERSION" value="" title="must match \d&#43;\.\d&#43;"`)
	if strings.Index(page, "set-VERSION") > strings.Index(page, "set-COLOR") {
		t.Error("the required parameter is not listed first")
	}
	w := post(h, job+"/start", url.Values{
		"on":          {"some"},
		"machines":    {"m1"},
		"note":        {"<hi>"},
		"set-COLOR":   {"green"},
		"set-VERSION": {"one"},
		"key":         {"a"},
	})
	for _, want := range []string{
		`role="alert">VERSION=&#34;one&#34; is not allowed. The whole value must match`, `value="one"`, `value="green"`,
		"&lt;hi&gt;", ">m1</textarea>", `value="some" checked`,
	} {
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("the rejected form does not contain %q", want)
		}
	}
	if w.Code != http.StatusBadRequest || strings.Contains(w.Body.String(), `id="start" popover`) {
		t.Errorf("status = %d, want 400 with the form outside a popover", w.Code)
	}
	if location := get(t, h, job+"/start").Header().Get("Location"); location != job {
		t.Errorf("reloading the form redirects to %q, want the job page", location)
	}
	w = post(h, job+"/start", url.Values{"on": {"all"}, "set-COLOR": {"green"}, "set-VERSION": {"1.4"}, "key": {"b"}})
	if w.Code != http.StatusSeeOther {
		t.Fatalf("status = %d, want 303: %s", w.Code, w.Body)
	}
	assertPageContains(t, newHandler(t, f), w.Header().Get("Location"),
		"<code>COLOR=green</code>, <code>VERSION=1.4</code>")
}

func TestRerunKeepsParameters(t *testing.T) {
	f := newDeployFleet()
	r := f.addRun("deploy", f.ago(time.Hour), "ox", func(r *model.Run) {
		r.Parameters = map[string]string{"COLOR": "green", "VERSION": "1.4"}
	})
	h := newHandler(t, f)
	assertPageContains(t, h, "/ui/runs/"+r.ID, "<code>VERSION=1.4</code>, as before")
	assertPageContains(t, h, "/ui/jobs/deploy", `name="set-VERSION" value="1.4"`)
	w := post(h, "/ui/jobs/deploy/start", url.Values{"on": {"failed"}, "parent": {r.ID}, "key": {"c"}})
	assertPageContains(t, newHandler(t, f), w.Header().Get("Location"), "<code>VERSION=1.4</code>")
}

// Browsers use another regular expression syntax than the API.
func TestParameterPatternsAreTranslatedAndDescribed(t *testing.T) {
	for pattern, want := range map[string]string{
		`\d+`:       "(?:[0-9])+",
		"a|b-c":     `(?:a|b\u{2d}c)`,
		`[\w-]`:     `[\u{2d}-\u{2d}0-9A-Z\u{5f}-\u{5f}a-z]`,
		"(?i)k":     `[Kk\u{212a}]`,
		"x{2,}":     "(?:x){2,}",
		"^v.{1,3}$": "(?:^v(?:.){1,3}$)",
		`\bx`:       "",
		"(":         "",
	} {
		if got := toJSRegexp(pattern); got != want {
			t.Errorf("toJSRegexp(%s) = %s, want %s", pattern, got, want)
		}
	}
	for pattern, want := range map[string]string{"a": "only a", "a|b|c-d": "a, b or c-d", "a|b+": "must match a|b+"} {
		if got := describePattern(pattern); got != want {
			t.Errorf("describePattern(%s) = %s, want the description in the table", pattern, got)
		}
	}
}

func TestPagesShowRunsWaitingForResource(t *testing.T) {
	f := newSampleFleet()
	overview := assertPageContains(t, newHandler(t, f), "/ui/")
	jobPage := assertPageContains(t, newHandler(t, f), "/ui/jobs/rotate_certs")
	if strings.Contains(overview+jobPage, "/ui/resources") {
		t.Error("the pages link to resources although there are none")
	}
	assertPageContains(t, newHandler(t, f), "/ui/resources", "No resources")
	holder := f.addRun("backup_databases", f.ago(time.Minute), "s")
	run := f.addRun("rotate_certs", f.ago(time.Minute), "ww")
	f.Configure(func(s *model.Settings) { s.Resources = map[string]model.Resource{"oracle": {Slots: 1}} })
	f.BlockOnResource(run, holder, "oracle")
	h := newHandler(t, f)
	assertPageContains(t, h, "/ui/", `waits for <a href="/ui/resources">oracle (2nd in line)</a>`,
		"See which runs hold resources")
	assertPageContains(t, h, "/ui/jobs/rotate_certs", `<span class="state wait">waiting</span>`,
		`it waits for <a href="/ui/resources">`)
	assertPageContains(t, h, "/ui/runs/"+run.ID, "<h1>rotate_certs is waiting for oracle (2nd in line)</h1>",
		"The waiting machines will not start")
	assertPageContains(t, h, "/ui/resources", "<h1>1 run is waiting for a resource</h1>", "1 of 1 slot in use",
		`href="/ui/runs/`+holder.ID, `href="/ui/runs/`+run.ID)
	f.UpdateTarget(run.Num, 0, func(m *model.Target) { m.State = model.Started })
	h = newHandler(t, f)
	assertPageContains(t, h, "/ui/", `1 machine waits for <a href="/ui/resources">oracle`)
	assertPageContains(t, h, "/ui/runs/"+run.ID, "<h1>rotate_certs is running on 1 of 2 machines</h1>",
		"1 machine is waiting</span> for")
}

func TestJobPageDescribesSettings(t *testing.T) {
	f := newSampleFleet()
	f.AddJob("much", func(s *model.JobStatus) {
		j := s.Job
		j.Schedule.Hour, j.Schedule.Except = "3", "holidays(25 dec),2026-12-24"
		j.AfterAll = []string{"rotate_certs", "backup_databases"}
		j.AfterFailure = "rotate_certs"
		j.OverlapAction = model.QueueReplace
		j.StartWithin = time.Hour
		j.Uses = []string{"oracle"}
		j.Limits = model.Limits{
			"memory": 2 << 30, "cpus": 1500, "nofile": 65536, "cpu": 600, "core": model.Unlimited,
		}
		j.Secrets = map[string]model.Secret{"PGPASSWORD": {File: "/etc/pw"}, "TOKEN": {Pillar: "report:token"}}
	})
	assertPageContains(t, newHandler(t, f), "/ui/jobs/much", "03:00 daily UTC, except holidays, 2026-12-24",
		"Thu 24 Dec, Fri 25 Dec (holidays)", "once each has succeeded since the last start",
		`a failure of <a href="/ui/jobs/rotate_certs">`,
		"a start kills the previous run first", "after waiting for 1 h", "oracle, one place for each machine",
		"core unlimited, cpu 10 min, cpus 1.5, memory 2 GiB, nofile 65,536", "from /etc/pw", "from pillar report:token")
}

func TestRunPageShowsPredecessorOutcome(t *testing.T) {
	for outcome, want := range map[string]string{"x": "a failure of rotate_certs", "o": "a success of rotate_certs"} {
		f := newSampleFleet()
		predecessor := f.addRun("rotate_certs", f.ago(time.Hour), outcome)
		r := f.addRun("backup_databases", f.ago(time.Minute), "o", func(r *model.Run) {
			r.Cause, r.Parent = model.CauseAfter, predecessor.ID
		})
		f.assertRunPageContains(t, r, want)
	}
}

func TestAbbreviate(t *testing.T) {
	for command, want := range map[string]string{
		"uptime\n": "uptime", "a\nb": "a …", strings.Repeat("ü", 61): strings.Repeat("ü", 60) + " …",
	} {
		if got := abbreviateCommand(command); got != want {
			t.Errorf("abbreviateCommand(%q) = %q, want the abbreviation in the table", command, got)
		}
	}
}

// A run of spctl exec belongs to no job, so no page may link to a missing job page or offer a rerun.
func TestPagesShowExecRuns(t *testing.T) {
	f := newSampleFleet()
	assertPageContains(t, newHandler(t, f), "/ui/jobs/exec", "Nobody has run one yet")
	if strings.Contains(assertPageContains(t, newHandler(t, f), "/ui/jobs"), "One-off commands") {
		t.Error("the job list shows one-off commands although there are none")
	}
	job := model.Job{
		Name: model.ExecJob, Group: model.ExecJob, OneOff: true, Command: "uptime <now>",
		Targets: []string{"m[12]"}, TargetType: "glob", User: "nobody", Cwd: "/srv/<a>",
		Env: map[string]string{"TOKEN": "hunter2"},
	}
	req := model.StartRequest{
		Job: model.ExecJob, IdempotencyKey: "k", Note: "ticket 4711", Machines: []string{"m1", "m2"},
	}
	r, err := f.Exec(t.Context(), model.Actor{Name: "mira"}, job, req)
	if err != nil {
		t.Fatal(err)
	}
	h := newHandler(t, f)
	assertPageContains(t, h, "/ui/", "uptime &lt;now&gt;")
	assertPageContains(t, h, "/ui/jobs", `<a href="/ui/jobs/exec">One-off commands</a>`)
	f.UpdateTarget(r.Num, 0, func(m *model.Target) {
		m.State, m.EndedMillis = model.Failed, f.Now().UnixMilli()
	})
	f.UpdateTarget(r.Num, 1, func(m *model.Target) { m.State, m.EndedMillis = model.OK, f.Now().UnixMilli() })
	h = newHandler(t, f)
	const scope = "on m[12] (2 machines) as nobody in /srv/&lt;a&gt;"
	assertPageContains(t, h, "/ui/activity", scope)
	assertPageContains(t, h, "/ui/jobs/exec", "mira ran <code>uptime &lt;now&gt;</code> "+scope, "ticket 4711",
		"1 of 2 machines ok")
	page := assertPageContains(t, h, "/ui/runs/"+r.ID, "uptime &lt;now&gt;", "Started by mira", "ticket 4711",
		"<code>m[12]</code>", "<code>nobody</code>", "<code>/srv/&lt;a&gt;</code>", "<code>TOKEN</code>")
	if strings.Contains(page, "Start again") || strings.Contains(page, "hunter2") {
		t.Error("the page of a one-off command offers Start again, or shows a variable's value")
	}
	assertPageContains(t, h, "/ui/timeline", `<a href="/ui/jobs/exec">exec</a>`, `<a href="/ui/runs/`+r.ID)
	for _, path := range append([]string{"/ui/runs/" + r.ID, "/ui/machines?machine=m1"}, allPages...) {
		body := assertPageContains(t, h, path)
		for _, link := range regexp.MustCompile(`href="(/ui/(?:jobs|runs)/[^"#]*)`).FindAllStringSubmatch(body, -1) {
			if w := get(t, h, strings.ReplaceAll(link[1], "&amp;", "&")); w.Code != http.StatusOK {
				t.Errorf("%s links to %s: status = %d, want 200", path, link[1], w.Code)
			}
		}
	}
}

func TestStartFormDescribesParameters(t *testing.T) {
	f := newSampleFleet()
	f.AddJob("deploy", func(j *model.JobStatus) {
		j.Job.Parameters = map[string]string{"COLOR": "blue|green", "VERSION": `\d+`, "MSG": ".*", "WHY": "(?s).+"}
		j.Job.ParameterDescriptions = map[string]string{"COLOR": "the idle half", "VERSION": "a <release>"}
	})
	page := assertPageContains(t, newHandler(t, f), "/ui/jobs/deploy", ">the idle half (blue or green)<",
		">a &lt;release&gt;<", `title="must match \d&#43;"`)
	assertOmits(t, page, ">must match", "must match .*", "must match (?s)")
}

func TestNotificationsPageDoesNotCallRemovedJobOK(t *testing.T) {
	f := newSampleFleet()
	f.SetAlerts(nil, model.Event{Type: model.EventAlertEnded, Job: "gone", Text: "the job was removed"})
	assertOmits(t, assertPageContains(t, newHandler(t, f), "/ui/notifications", ">removed<"), ">ok again<")
}

func TestRunPageNamesMachinesThatLeftOrJoined(t *testing.T) {
	f := &fakeFleet{Node: apitest.New()}
	f.AddJob("sync", nil)
	f.AddRun("sync", f.ago(2*time.Hour), "web-1", "<web-2>")
	run := f.AddRun("sync", f.ago(time.Hour), "web-1", "web-3")

	assertPageContains(t, newHandler(t, f), "/ui/runs/"+run.ID,
		"<dt>Left the job</dt><dd>&lt;web-2&gt;</dd>", "<dt>Joined the job</dt><dd>web-3</dd>")
}
