package main

import (
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

func TestStatesCommands(t *testing.T) { synctest.Test(t, testStatesCommands) }

func testStatesCommands(t *testing.T) {
	n := apitest.New()
	older, newer := n.AddStateRuns()
	addr := serve(t, n)
	for _, tc := range []struct {
		args string
		code int
		want string // regular expression
	}{
		{"states", 0,
			`(?s)\nerror .*web-3 +Rendering.*\nfailed .*\nchanged +file.managed +vhost-1 +2 .* web-1, web-2 `},
		{"states --result changed -o name", 0, `^vhost-1\nvhost-2\n$`},
		{"states --limit 1", 0, `3 states not shown: raise --limit`},
		{"states vhost-2 --run " + older.ID + " -o json", 0, `"machines":\["web-1"\],"machine_count":1`},
		{"states vhost-2 --since 90m", exitNotFound, `no matching states changed or failed\n`},
		{"states --since 1m", exitNotFound, `no states changed or failed\n`},
		{"states -o name", 0, `^nginx\nvhost-1\nvhost-2\n$`},
		{"states --result fixed", exitUsage, `allowed: error, failed, would-change, changed`},
		{"states --run nope_1", exitNotFound, `nope_1`},
		{"runs show " + newer.ID, 0, `\nfailed +service.running +nginx +web-2 +Job for <nginx>`},
		{"why highstate", 0, `web-2 — failed service.running nginx: Job for`},
		{"jobs show highstate", 0, `Function +state.apply\n`},
	} {
		code, out, errs := runSpctl(t.Context(), n, addr, nil, strings.Fields(tc.args)...)
		if code != tc.code || !regexp.MustCompile(tc.want).MatchString(out+errs) {
			t.Errorf("%s: exit %d, want %d with %q:\n%s", tc.args, code, tc.code, tc.want, out+errs)
		}
	}
}

func TestWhyCountsOtherStateLines(t *testing.T) { synctest.Test(t, testWhyCountsOtherStateLines) }

func testWhyCountsOtherStateLines(t *testing.T) {
	n := apitest.New()
	n.AddStateRuns()
	run := n.AddRun("highstate", n.Now(), "web-1", "web-2", "web-3", "web-4")
	for i, moreLines := range []int{0, 1, 20, 12} {
		n.AppendOutput(run.Num, i, []byte(strings.Repeat("would change x.y a\n", moreLines)+"would change x.y b\n"))
		n.FinishTarget(run.Num, i, model.Failed, 3)
	}
	_, out, _ := runSpctl(t.Context(), n, serve(t, n), nil, "why", "highstate")
	for _, want := range []string{
		"web-1 — would change x.y b\n",
		"web-2 — would change x.y b (and 1 more line)\n",
		"web-3, web-4 — would change x.y b (and at least 12 more lines)\n",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("the output lacks %q:\n%s", want, out)
		}
	}
}
