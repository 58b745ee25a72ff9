package ingest

import (
	"cmp"
	"os/exec"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/fields"
	"github.com/syscollective/saltpeter/internal/test/testenv"
)

// launchTick activates job, launches one of its ticks on machine "m", and returns the request of that machine's
// wrapper. It must run in a synctest bubble.
func launchTick(store *apptest.Store, job *model.Job) model.GrantRequest {
	store.MustApply(&fsm.InitCluster{ClusterID: "c"})
	store.Activate(job)
	time.Sleep(time.Minute)
	status, _ := store.View().Job(job.Name)
	claim := model.Claim{Job: job.Name, Digest: status.Digest, Tick: time.Now().Unix()}
	store.MustApply(&fsm.ClaimRuns{Claims: []model.Claim{claim}})
	store.MustApply(&fsm.SetTargets{Run: 1, ListID: "1", Last: true, Machines: []string{"m"}})
	launch := store.MustApply(&fsm.LaunchBatch{Run: 1}).(fsm.BatchLaunched).Launch
	return model.GrantRequest{
		Wrapper: model.WrapperInfo{Launch: launch.ID, Machine: "m", BootID: "b", PID1Start: "1"},
		Ref:     model.TargetRef{Run: 1}, Nonce: model.Nonce{1}, RequestNum: 1,
	}
}

// A field that is added to the leader's answers fails this test until it is expected here.
func TestWrapperGetsEveryKeyOfItsJob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, leader := newTestLeader(t, nil)
		job := apptest.NewJob("j")
		job.Command = "command"
		job.User = "ann"
		job.Cwd = "/cwd"
		job.Env = map[string]string{"A": "a"}
		job.Secrets = map[string]model.Secret{"B": {File: "/b"}}
		job.Limits = model.Limits{"nofile": 64}
		job.Timeout = time.Hour
		job.SoftTimeout = time.Minute
		job.KillGrace = time.Second
		job.WaitForChildren = true
		job.WrapperLogDir = "/log"
		job.WrapperLogLevel = "debug"
		job.Lockfile = "/lock"
		job.AllowOverlap = true
		request := launchTick(store, job)
		run, _ := store.View().Run(1)
		wantRun := model.LaunchedRun{
			Ref: request.Ref, Run: run.ID, Job: "j", Lockfile: "/lock", AllowOverlap: true, State: model.Launched,
			Heartbeat: 5 * time.Second, StartWindow: store.View().Settings().StartWindow + maxQueueTime,
		}
		fields.AssertSet(t, wantRun, "StartDelay") // see TestSplayDelaysGrant
		wantSpec := &model.CommandSpec{
			Ref: request.Ref, Run: run.ID, Job: "j", Machine: "m", Command: model.TooOldCommand, Script: "command",
			User: "ann", Cwd: "/cwd", Env: job.Env, Secrets: job.Secrets, Limits: job.Limits,
			Timeout: time.Hour, SoftTimeout: time.Minute, KillGrace: time.Second, OutputLimit: 1 << 20,
			WaitForChildren: true, LogDir: "/log", LogLevel: "debug",
			Heartbeat: 5 * time.Second, ExecWithin: 20 * time.Second,
			// Machines remember these two, so their form must not change.
			StartKey: `c 1 "m" "` + run.ID + `" 946684860 0`, TickKey: `c "m" "j" 946684860 0 0`,
			Epoch: 1, OriginCluster: "c",
		}
		fields.AssertSet(t, wantSpec, "Function", "FailsOnFalse") // see TestSpecFailsWhereItMust

		runs, helloErr := leader.Hello(t.Context(), request.Wrapper)
		grant, startErr := leader.Start(t.Context(), request)
		store.MustApply(&fsm.Kill{Run: 1})
		repeated, _ := leader.Start(t.Context(), request)
		resumed, resumeErr := leader.Resume(t.Context(),
			model.ResumeRequest{Ref: request.Ref, Nonce: request.Nonce})

		if helloErr != nil || len(runs) != 1 || runs[0] != wantRun {
			t.Errorf("Hello = %+v, %v, want %+v", runs, helloErr, wantRun)
		}
		if startErr != nil || !grant.Granted || !reflect.DeepEqual(grant.Spec, wantSpec) {
			t.Errorf("Start = %+v, %v, want %+v", grant.Spec, startErr, wantSpec)
		}
		if !repeated.Kill {
			t.Errorf("Start after a kill = %+v, want the kill", repeated)
		}
		wantResumed := model.ResumeResponse{
			State: model.Granted, HoldsGrant: true, NextSeq: 1, Spec: wantSpec, Kill: true, Machine: "m",
		}
		fields.AssertSet(t, wantResumed, "Unknown", "Done")
		if resumeErr != nil || !reflect.DeepEqual(resumed, wantResumed) {
			t.Errorf("Resume = %+v, %v, want %+v", resumed, resumeErr, wantResumed)
		}
	})
}

// An older wrapper must not run a job whose keys it doesn't know, and False must not count as a success.
func TestSpecFailsWhereItMust(t *testing.T) {
	reboot := &model.Reboot{Command: "reboot", Timeout: time.Minute}
	tests := []struct {
		name                       string
		change                     func(*model.Job)
		failsOnOlder, failsOnFalse bool
	}{
		{"command", func(*model.Job) {}, false, false},
		{"secrets", func(j *model.Job) { j.Secrets = map[string]model.Secret{"A": {File: "/a"}} }, true, false},
		{"limits", func(j *model.Job) { j.Limits = model.Limits{"nofile": 64} }, true, false},
		{"function", func(j *model.Job) { j.Function = "test.ping" }, true, true},
		{"function and reboot", func(j *model.Job) { j.Function, j.Reboot = "test.ping", reboot }, true, true},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store, leader := newTestLeader(t, nil)
				job := apptest.NewJob("j")
				test.change(job)

				grant, err := leader.Start(t.Context(), launchTick(store, job))

				if err != nil || !grant.Granted {
					t.Fatalf("Start = %+v, %v, want a grant", grant, err)
				}
				failsOnOlder := grant.Spec.Command == model.TooOldCommand
				if failsOnOlder != test.failsOnOlder || grant.Spec.FailsOnFalse != test.failsOnFalse {
					t.Errorf("spec = %+v, want %+v", grant.Spec, test)
				}
			})
		})
	}
}

func TestSpecHasParametersOfRun(t *testing.T) {
	store, leader := newTestLeader(t, nil)
	job := apptest.NewJob("j")
	job.Env = map[string]string{"A": "default", "B": "default"}
	job.Parameters = map[string]string{"B": ".+"}
	store.Activate(job)
	request := model.StartRequest{Job: "j", IdempotencyKey: "k", Parameters: map[string]string{"B": "given"}}
	store.MustApply(&fsm.StartRun{Request: request})

	spec := leader.buildCommandSpec(store.GrantFirstRun(), model.Nonce{1})

	if want := (map[string]string{"A": "default", "B": "given"}); !reflect.DeepEqual(spec.Env, want) {
		t.Errorf("Env = %v, want %v", spec.Env, want)
	}
}

// The first step asks whether the machine needs a reboot. It has limits of its own, and may be repeated.
func TestSpecOfRebootStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, leader := newTestLeader(t, nil)
		job := apptest.NewJob("j")
		job.Function = "pkg.upgrade"
		job.Timeout = time.Hour
		job.SoftTimeout = time.Hour
		job.Reboot = &model.Reboot{If: "needed", Command: "reboot", Timeout: time.Minute}
		request := launchTick(store, job)
		if _, err := leader.Start(t.Context(), request); err != nil {
			t.Fatal(err)
		}
		store.MustApply(&fsm.Report{Reports: []model.Report{{
			Ref: request.Ref, Nonce: request.Nonce,
			Updates: []model.Update{{Kind: model.UpdateStarted}, {Kind: model.UpdateResult, Seq: 1}},
		}}})
		request.Nonce = model.Nonce{2}

		grant, err := leader.Start(t.Context(), request)

		if err != nil || !grant.Granted {
			t.Fatalf("Start = %+v, %v, want a grant", grant, err)
		}
		spec := grant.Spec
		hasOwnLimits := spec.Timeout == time.Minute && spec.SoftTimeout == 0 && spec.OutputLimit < job.OutputLimit
		mayRepeat := spec.StartKey == "" && spec.TickKey == ""
		if spec.Command != "needed" || spec.Function != "" || !hasOwnLimits || !mayRepeat {
			t.Errorf("spec = %+v, want the step's command and limits, and no key or slot", spec)
		}
	})
}

func TestSpecOfPipeFailsWithItsFirstProgram(t *testing.T) {
	testenv.RequireProgram(t, "bash")
	for name, limits := range map[string]model.Limits{"plain": nil, "with limits": {"nofile": 64}} {
		t.Run(name, func(t *testing.T) {
			var line string
			synctest.Test(t, func(t *testing.T) {
				store, leader := newTestLeader(t, nil)
				job := apptest.NewJob("j")
				job.Command, job.Limits = "/no/such/dump | cat && echo deleting", limits
				grant, err := leader.Start(t.Context(), launchTick(store, job))
				if err != nil || !grant.Granted {
					t.Fatalf("Start = %+v, %v, want a grant", grant, err)
				}
				line = cmp.Or(grant.Spec.Script, grant.Spec.Command)
			})

			out, err := exec.CommandContext(t.Context(), "/bin/sh", "-c", line).Output()

			if err == nil || len(out) > 0 {
				t.Errorf("got the output %q and the error %v, want only an error", out, err)
			}
		})
	}
}
