package server_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestExecLimitsMachineList(t *testing.T) {
	for want, machines := range map[string][]string{
		"10001 names": slices.Repeat([]string{"m"}, 10_001),
		"255":         {strings.Repeat("m", 256)},
	} {
		text, _ := json.Marshal(map[string]any{"command": "true", "target_type": "list", "targets": machines})
		resp := doRequest(newServer(t, apitest.New()).Handler(server.OriginSocket), "POST", "/api/v1/exec",
			string(text))
		if p := mustReadProblem(t, resp); p.Status != 400 || !strings.Contains(p.Detail+p.Hint, want) {
			t.Errorf("got %+v, want %q", p, want)
		}
	}
}

func TestRerunRejectsRemovedParameter(t *testing.T) {
	n := apitest.New()
	n.AddJob("load", nil)
	run := n.AddRun("load", n.Now(), "m1")
	run.Parameters = map[string]string{"ROWS": "1"}
	handler := newServer(t, n).Handler(server.OriginSocket)
	resp := doRequest(handler, "POST", "/api/v1/jobs/load/runs", `{"parent": "`+run.ID+`"}`)
	if p := mustReadProblem(t, resp); !strings.Contains(p.Detail, "ROWS is not a parameter") {
		t.Errorf("problem = %+v, want ROWS rejected as an unknown parameter", p)
	}
}

func TestVariableSizes(t *testing.T) {
	const longest = 131072 - len("ROWS=\x00") // Linux's MAX_ARG_STRLEN
	type values = map[string]string
	zeros := func(n int) string { return strings.Repeat("0", n) }
	for name, test := range map[string]struct {
		field  string
		values values
		want   string // part of the error message, or "" for success
	}{
		"longest value":    {"parameters", values{"ROWS": zeros(longest)}, ""},
		"one byte more":    {"parameters", values{"ROWS": zeros(longest + 1)}, "ROWS is too long: 131072 bytes"},
		"above an entry":   {"parameters", values{"ROWS": zeros(300_000)}, "(at most 131071)"},
		"two long values":  {"parameters", values{"ROWS": zeros(130_000), "MORE": zeros(130_000)}, "in total"},
		"many escapes":     {"parameters", values{"ROWS": strings.Repeat("\x01", 90_000)}, "count six times"},
		"long wrong value": {"parameters", values{"ROWS": zeros(100_000) + "x"}, `0x" is not allowed`},
		"long name":        {"parameters", values{zeros(200_000): "1"}, "is too long"},
		"name with =":      {"env", values{"A=B": "x"}, `invalid name "A=B"`},
		"env of a command": {"env", values{"ROWS": zeros(longest + 1)}, "env ROWS is too long"},
	} {
		n := apitest.New()
		n.AddJob("load", func(s *model.JobStatus) {
			s.Job.Parameters, s.Job.Env = values{"ROWS": `\d*`, "MORE": `\d*`}, values{"MORE": ""}
		})
		path, body := "/api/v1/jobs/load/runs", map[string]any{test.field: test.values}
		if test.field == "env" {
			path = "/api/v1/exec"
			body["command"] = "true"
			body["targets"] = []string{"m1"}
		}
		text, _ := json.Marshal(body)
		resp := doRequest(newServer(t, n).Handler(server.OriginSocket), "POST", path, string(text))
		if test.want == "" {
			if resp.StatusCode != 201 {
				t.Errorf("%s: status = %d, want 201", name, resp.StatusCode)
			}
			continue
		}
		if p := mustReadProblem(t, resp); p.Status != 400 || !strings.Contains(p.Detail, test.want) ||
			len(p.Detail) > 400 {
			t.Errorf("%s: got %d %.500s, want 400 and a short explanation", name, p.Status, p.Detail)
		}
	}
}

func TestStartRefusesValueThatBecomesAnOption(t *testing.T) {
	n := apitest.New()
	n.AddJob("preview", func(s *model.JobStatus) {
		s.Job.Function = `state.apply "$STATE" test=True`
		s.Job.Parameters = map[string]string{"STATE": `\S+`}
	})
	handler := newServer(t, n).Handler(server.OriginSocket)

	resp := doRequest(handler, "POST", "/api/v1/jobs/preview/runs", `{"parameters": {"STATE": "--return"}}`)

	if p := mustReadProblem(t, resp); p.Status != 400 || !strings.Contains(p.Detail, "would take it for an option") {
		t.Errorf("got %d %s, want 400 and the reason", p.Status, p.Detail)
	}
}

func TestStartIgnoresParentThatCallerMayNotUse(t *testing.T) {
	for _, test := range []struct {
		name, role, job, parent string
		wantParent              bool
		wantValue               string
	}{
		{"own run", "operator:main", "load", "load_100", true, "load"},
		{"own deleted run", "operator", "plain", "plain_1", true, ""},
		{"another job's run", "operator", "load", "other_100", true, "other"},
		{"another job's run in the caller's groups", "operator:main,db", "load", "other_100", true, "other"},
		{"another job's run, for a job without parameters", "operator", "plain", "other_100", true, ""},
		{"another group's run", "operator:main", "load", "other_100", false, ""},
		{"another job's deleted run", "operator", "load", "other_1", false, ""},
		{"free text", "operator", "load", "ticket 4711", false, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := newServer(t, newNodeWithParents())
			token := requestJSON[api.Token](t, s.Handler(server.OriginSocket), "POST", "tokens",
				`{"name": "ci", "role": "`+test.role+`"}`, 201)

			run := requestJSON[api.Run](t, s.Handler(server.OriginNetwork), "POST", "jobs/"+test.job+"/runs",
				`{"parent": "`+test.parent+`"}`, 201, "Authorization: Bearer "+token.Secret)

			if (run.Parent != "") != test.wantParent || run.Parameters["A"] != test.wantValue {
				t.Errorf("parent %q and parameters %v, want a parent: %t, and A=%q",
					run.Parent, run.Parameters, test.wantParent, test.wantValue)
			}
		})
	}
}

func TestStartThatNeedsParametersOfDeletedParentIsRefused(t *testing.T) {
	handler := newServer(t, newNodeWithParents()).Handler(server.OriginSocket)

	requestJSON[any](t, handler, "POST", "jobs/load/runs", `{"parent": "load_1"}`, 404)
}

// newNodeWithParents returns a node with the runs load_100 and other_100, whose parameter A is their job's name.
func newNodeWithParents() *apitest.Node {
	n := apitest.New()
	n.Configure(func(s *model.Settings) { s.Auth = "token" })
	n.AddJob("plain", nil)
	for job, group := range map[string]string{"load": "main", "other": "db"} {
		n.AddJob(job, func(j *model.JobStatus) {
			j.Job.Group = group
			j.Job.Parameters = map[string]string{"A": ".*"}
			j.Job.Env = map[string]string{"A": "default"}
		})
		n.UpdateRun(n.AddRun(job, time.Unix(100, 0), "m1").Num, func(r *model.Run) {
			r.Group = group
			r.Parameters = map[string]string{"A": job}
		})
	}
	return n
}
