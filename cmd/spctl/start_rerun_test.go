package main

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/internal/model"
)

// newNodeWithParameter returns a node whose job "deploy" has the parameter V.
func newNodeWithParameter() *apitest.Node {
	n := apitest.New()
	n.AddJob("deploy", func(j *model.JobStatus) {
		j.Job.Parameters = map[string]string{"V": ".*"}
	})
	return n
}

// addDeployRun adds a finished run of "deploy". A machine's name starts with "!" if the run failed there.
func addDeployRun(n *apitest.Node, ago time.Duration, version string, machines ...string) *model.Run {
	var names []string
	for _, machine := range machines {
		names = append(names, strings.TrimPrefix(machine, "!"))
	}
	r := n.AddRun("deploy", n.Now().Add(-ago), names...)
	n.UpdateRun(r.Num, func(r *model.Run) { r.Parameters = map[string]string{"V": version} })
	for i, machine := range machines {
		n.UpdateTarget(r.Num, i, func(t *model.Target) {
			t.State = model.OK
			if machine != names[i] {
				t.State = model.Failed
			}
			t.EndedMillis = n.Now().Add(-ago + time.Second).UnixMilli()
		})
	}
	return r
}

func TestStartFailedRunsWhereJobStillFails(t *testing.T) {
	n := newNodeWithParameter()
	addDeployRun(n, time.Hour, "1", "!a", "!b", "!c", "d")
	last := addDeployRun(n, time.Minute, "1", "!a", "b")
	n.MakePartial(last.Num)
	_, out, errs := runSpctl(t.Context(), n, serve(t, n), nil, "start", "deploy", "--failed", "-o", "json")
	var got api.Run
	if err := json.Unmarshal([]byte(out), &got); err != nil {
		t.Fatalf("%v: %s%s", err, out, errs)
	}
	if !slices.Equal(got.Subset, []string{"a", "c"}) || got.Parameters["V"] != "1" || got.Parent != last.ID {
		t.Errorf("started %s; want a rerun of %s on a and c with V=1", out, last.ID)
	}
}

func TestStartFailedDoesNotMixParameters(t *testing.T) {
	n := newNodeWithParameter()
	addDeployRun(n, time.Hour, "1", "a", "!b")
	n.MakePartial(addDeployRun(n, time.Minute, "2", "!a").Num)
	assertMatches(t, assertCommandPrints(t, n, "why deploy", 0, "repeat each failed run"), "; with V=2")
	addr := serve(t, n)
	code, _, errs := runSpctl(t.Context(), n, addr, nil, "start", "deploy", "--failed")
	if code == 0 || !strings.Contains(errs, "b failed with other parameters") {
		t.Errorf("exit code %d: %s; want a refusal that names b", code, errs)
	}
	if code, _, errs := runSpctl(t.Context(), n, addr, nil, "start", "deploy", "--failed", "V=3"); code != 0 {
		t.Errorf("with a parameter, the exit code is %d: %s", code, errs)
	}
}

func TestStartFailedRefusesHealthyJob(t *testing.T) {
	n := newNodeWithParameter()
	addDeployRun(n, time.Hour, "1", "a")
	code, _, errs := runSpctl(t.Context(), n, serve(t, n), nil, "start", "deploy", "--failed")
	if code == 0 || !strings.Contains(errs, "is not failing") {
		t.Errorf("exit code %d: %s; want a refusal", code, errs)
	}
}

func TestFailedOfAsksBeforeUndoingNewerRun(t *testing.T) {
	n := newNodeWithParameter()
	old := addDeployRun(n, time.Hour, "1", "!a", "b")
	addDeployRun(n, time.Minute, "2", "a", "b")
	code, _, errs := runOnTerminal(t, n, "n\n", "start", "deploy", "--failed-of", old.ID)
	assertMatches(t, errs, `succeeded on a, and a newer run on a used other parameters\s+\(V=2\)`)
	if code == 0 || len(n.Actors()) > 0 {
		t.Errorf("exit code %d after %d writes; want no start", code, len(n.Actors()))
	}
}

func TestWhyAdvisesOnlyUsefulReruns(t *testing.T) {
	for name, test := range map[string]struct {
		newerRun       []string
		isPartial      bool
		maintenance    bool
		jobMaintenance bool
		targets        []string // after an edit
		want           string   // the end of the output
	}{
		"nothing changed":       {want: "--failed-of RUN --follow\n"},
		"one repaired":          {newerRun: []string{"a"}, isPartial: true, want: "deploy --failed --follow\n"},
		"not failing":           {newerRun: []string{"a"}, want: "has since succeeded on a\n"},
		"other targets":         {targets: []string{"c"}, want: "start deploy --follow\n"},
		"all repaired":          {newerRun: []string{"a", "b"}, want: "succeeded on all 2 failed machines\n"},
		"job under maintenance": {jobMaintenance: true, want: "job is in maintenance; see: spctl maintenance\n"},
		"under maintenance":     {maintenance: true, want: "in maintenance; see: spctl maintenance\n"},
	} {
		n := newNodeWithParameter()
		old := addDeployRun(n, time.Hour, "1", "!a", "!b")
		if test.targets != nil {
			n.AddJob("deploy", func(j *model.JobStatus) {
				j.Digest = model.DigestOf([]byte("edited"))
				j.Job.Targets = test.targets
			})
		}
		if test.newerRun != nil {
			newer := addDeployRun(n, time.Minute, "1", test.newerRun...)
			if test.isPartial {
				n.MakePartial(newer.Num)
			}
		}
		if test.jobMaintenance {
			n.AddWindow(model.Window{Scope: model.ScopeJob, Name: "deploy", FromMillis: 1})
		}
		if test.maintenance {
			n.AddWindow(model.Window{Scope: model.ScopeMachine, Name: "a"})
			n.AddWindow(model.Window{Scope: model.ScopeMachine, Name: "b"})
		}
		at := time.UnixMilli(old.ClaimedMillis).Format(time.RFC3339)
		_, out, _ := runSpctl(t.Context(), n, serve(t, n), nil, "why", "deploy", "--at", at)
		if want := strings.Replace(test.want, "RUN", old.ID, 1); !strings.HasSuffix(out, want) {
			t.Errorf("%s: why printed %s; want it to end with %q", name, out, want)
		}
	}
}

func TestRerunPrintsReusedParameters(t *testing.T) {
	for args, wantNote := range map[string]bool{"--failed": true, "--failed-of RUN": true, "--failed V=2": false} {
		n := newNodeWithParameter()
		last := addDeployRun(n, time.Hour, "1", "!a")
		command := strings.Fields("start deploy " + strings.Replace(args, "RUN", last.ID, 1))
		code, _, errs := runSpctl(t.Context(), n, serve(t, n), nil, command...)
		if code != 0 || strings.Contains(errs, "using the parameters of "+last.ID+": V=1") != wantNote {
			t.Errorf("%s: exit code %d: %s; want a note: %t", args, code, errs, wantNote)
		}
	}
}

func TestWhyAdvisesRerunOnAllFailingMachines(t *testing.T) {
	n := newNodeWithParameter()
	addDeployRun(n, time.Hour, "1", "!a", "b")
	n.MakePartial(addDeployRun(n, time.Minute, "1", "!b").Num)
	got := assertCommandPrints(t, n, "why deploy", 0, "spctl start deploy --failed --follow")
	if strings.Contains(got, "--failed-of") {
		t.Errorf("why advises a rerun on only some of the machines:\n%s", got)
	}
	retry := n.AddRun("deploy", n.Now())
	n.UpdateRun(retry.Num, func(r *model.Run) { r.Machines = []string{"a"} })
	n.EndRun(retry.Num, model.RunNoTargets, "no machine matched")
	assertCommandPrints(t, n, "why deploy", 0, "its targets no longer match a; a full run")
}

func TestWhyAdvisesFullRunAfterRerunMatchedNothing(t *testing.T) {
	n := newNodeWithParameter()
	addDeployRun(n, time.Hour, "1", "!a", "b")
	rerun := n.AddRun("deploy", n.Now())
	n.UpdateRun(rerun.Num, func(r *model.Run) { r.Machines = []string{"a"} })

	n.EndRun(rerun.Num, model.RunNoTargets, "no machine matched")

	assertCommandPrints(t, n, "why deploy", 0, "its targets no longer match a; a full run")
}

func TestWhyShowsTwoPendingRetries(t *testing.T) {
	n := newNodeWithParameter()
	for i, machine := range []string{"!a", "!b"} {
		n.UpdateRun(addDeployRun(n, time.Duration(2-i)*time.Minute, "1", machine).Num, func(r *model.Run) {
			r.Attempt = &model.Attempt{First: r.ID, RetryMillis: n.Now().Add(time.Minute).UnixMilli()}
		})
	}
	assertMatches(t, assertCommandPrints(t, n, "why deploy", 0, "1 machine: b"), "1 machine: a")
}

func TestStartWarnsAboutForgottenParameters(t *testing.T) {
	for args, wantWarning := range map[string]bool{"-m a": true, "-m b": false, "-m a V=3": false} {
		n := newNodeWithParameter()
		addDeployRun(n, time.Hour, "2", "!a", "b")
		_, _, errs := runSpctl(t.Context(), n, serve(t, n), nil, strings.Fields("start deploy "+args)...)
		if strings.Contains(errs, "it failed on a with V=2") != wantWarning {
			t.Errorf("%s printed %s; want a warning: %t", args, errs, wantWarning)
		}
	}
}
