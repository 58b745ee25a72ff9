package app

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/scheduler"
)

// Any client that reaches the wrapper port can name any target. Its requests must not count as activity of the grant
// holder, so a silent target still becomes lost.
func TestOtherWrappersDoNotKeepTargetAlive(t *testing.T) {
	f := &lateNodeFixture{ackedOutput: map[model.TargetRef][]byte{}}
	withCustomCluster(t, func(tc *testCluster) {
		f.testCluster = tc
		tc.adjustOptions = func(_ string, o *Options) {
			o.Hooks.WrapLauncher = func(l scheduler.Launcher) scheduler.Launcher { return fakeLauncher{l} }
		}
	}, func(tc *testCluster) {
		time.Sleep(10 * time.Second) // wait for the configuration to become active
		requests := map[string]func(*App, model.TargetRef) error{
			"resumes": func(a *App, ref model.TargetRef) error {
				_, err := a.ingest.Resume(f.t.Context(), model.ResumeRequest{Ref: ref})
				return err
			},
			"starts": func(a *App, ref model.TargetRef) error {
				_, err := a.ingest.Start(f.t.Context(), model.GrantRequest{
					Ref: ref, RequestNum: 1, Wrapper: model.WrapperInfo{Launch: 1, Machine: "m2"},
				})
				return err
			},
			"declines": func(a *App, ref model.TargetRef) error {
				_, err := a.ingest.Report(f.t.Context(), []model.Report{
					{Ref: ref, Updates: []model.Update{{Kind: model.UpdateDeclined}}},
				})
				return err
			},
		}
		for name, send := range requests {
			ref := f.startRun(name)
			for range 4 {
				time.Sleep(20 * time.Second)
				if err := send(tc.leader(), ref); err != nil {
					f.t.Fatal(err)
				}
			}
			if got, _ := tc.leader().state.View().Target(ref); got.State != model.Lost {
				f.t.Errorf("another wrapper %s: the silent winner's target is %s after 80s, want lost", name, got.State)
			}
		}
	})
}
