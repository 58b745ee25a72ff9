package main

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

// newShadowNode returns a node that has been in shadow mode for two hours. It has two jobs that are due every ten
// minutes, and it has taken over one of them.
func newShadowNode() *apitest.Node {
	n := apitest.New()
	n.Configure(func(s *model.Settings) { s.Shadow, s.TakenOverGroups = true, []string{"db"} })
	everyTenMinutes := func(s *model.JobStatus) {
		s.Job.Schedule.Min = "*/10"
		s.Job.Schedule.Hour = "*"
		s.Skipped = 12
	}
	n.AddJob("web", everyTenMinutes)
	n.AddJob("db", func(s *model.JobStatus) { everyTenMinutes(s); s.Job.Group = "db" })
	first := n.Now().Add(-2 * time.Hour).Truncate(10 * time.Minute)
	n.AddSkips("web", model.Skip{
		Reason: model.SkipShadow, First: first.Unix(), Last: first.Add(110 * time.Minute).Unix(), Count: 12,
	})
	n.AddSkips("db", model.Skip{
		Reason: model.SkipShadow, First: first.Unix(), Last: first.Add(10 * time.Minute).Unix(), Count: 2,
	})
	n.AddRun("db", first.Add(20*time.Minute), "db1")
	return n
}

// writePythonLog writes a job log of the Python Saltpeter with a start at each offset from the first scheduled time.
func writePythonLog(t *testing.T, n *apitest.Node, dir, job string, offsets ...time.Duration) {
	t.Helper()
	first := n.Now().Add(-2 * time.Hour).Truncate(10 * time.Minute)
	var b strings.Builder
	for _, d := range offsets {
		at := first.Add(d).Add(51234 * time.Microsecond)
		b.WriteString("###### Starting " + job + "_" + at.Format("150405") + " at " +
			at.Format("2006-01-02 15:04:05.000000-07:00") + " ################\n")
	}
	if err := os.WriteFile(filepath.Join(dir, job+".log"), []byte(b.String()), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestShadowReport(t *testing.T) {
	n, dir := newShadowNode(), t.TempDir()
	const m = time.Minute
	writePythonLog(t, n, dir, "web", 0, 10*m, 20*m, 20*m+time.Second, 40*m, 50*m+30*time.Second, 60*m, 70*m)
	writePythonLog(t, n, dir, "db", 0, 10*m, 20*m)
	writePythonLog(t, n, dir, "forgotten", 5*m)
	for _, format := range []string{"table", "json"} {
		args := []string{"shadow", "report", "--old-logs", dir, "-o", format}
		code, out, errs := runSpctl(t.Context(), n, serve(t, n), nil, args...)
		args[3] = "DIR"
		apitest.AssertGolden(t, "shadow-"+format+".golden", transcript(code, out, errs, args))
	}
	for name, args := range map[string][]string{
		"at least one of the flags":       {},
		"old job logs":                    {"--old-logs", filepath.Join(dir, "none")},
		"does not answer":                 {"--old-documents", "127.0.0.1:1"},
		`--late "soon" is no`:             {"--old-logs", dir, "--late", "soon"},
		"has recorded no start in shadow": {"--old-logs", dir, "--since", "5m"},
	} {
		code, _, errs := runSpctl(t.Context(), n, serve(t, n), nil, append([]string{"shadow", "report"}, args...)...)
		if code == 0 || !strings.Contains(errs, name) {
			t.Errorf("%q: exit %d, want a failure with the expected message: %s", args, code, errs)
		}
	}
}

// A start that is left to another scheduler is not a problem, so no command or summary may report it as one.
func TestShadowSkipsAreNotProblems(t *testing.T) {
	n := newShadowNode()
	addr := serve(t, n)
	_, out, _ := runSpctl(t.Context(), n, addr, nil, "report", "--since", "3h")
	if !strings.Contains(out, "0 jobs did not run when due") {
		t.Error(out)
	}
	_, out, _ = runSpctl(t.Context(), n, addr, nil, "status")
	if !strings.Contains(out, "→ shadow: another scheduler starts the jobs, except for the groups db") {
		t.Error(out)
	}
	_, out, _ = runSpctl(t.Context(), n, addr, nil, "why", "web")
	if !strings.Contains(out, "left to another scheduler") || strings.Contains(out, "spctl start") {
		t.Error(out)
	}
	resp, err := (&http.Client{Transport: newTestTransport()}).Get(addr + "/api/v1/overview")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || !strings.Contains(string(text), `"skipped":[],`) {
		t.Errorf("JSON = %s, err = %v; want an empty \"skipped\" list", text, err)
	}
}
