package app

import (
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/scheduler"
)

// TestStrangersAreNoSignOfAWinner: whoever reaches the wrappers' port may name any target, and keeps none from being lost by that.
func TestStrangersAreNoSignOfAWinner(t *testing.T) {
	f := &fed{wants: map[saltpeter.TargetRef][]byte{}}
	inThreeAs(t, func(w *three) {
		f.three = w
		w.adjust = func(_ string, o *Options) {
			o.Seams.Launcher = func(l scheduler.Launcher) scheduler.Launcher { return starting{l} }
		}
	}, func(w *three) {
		time.Sleep(10 * time.Second) // the files are active
		strangers := map[string]func(*App, saltpeter.TargetRef) error{
			"resumes": func(a *App, ref saltpeter.TargetRef) error {
				_, err := a.ingest.Resume(f.t.Context(), saltpeter.ResumeRequest{Ref: ref})
				return err
			},
			"starts": func(a *App, ref saltpeter.TargetRef) error {
				_, err := a.ingest.Start(f.t.Context(), saltpeter.GrantRequest{Ref: ref, Ask: 1, Sight: saltpeter.WrapperInfo{Launch: 1, Machine: "m2"}})
				return err
			},
			"declines": func(a *App, ref saltpeter.TargetRef) error {
				_, err := a.ingest.Report(f.t.Context(), []saltpeter.Report{{Ref: ref, Updates: []saltpeter.Update{{Kind: saltpeter.UpdateDeclined}}}})
				return err
			},
		}
		for name, speak := range strangers {
			ref := f.begin(name)
			for range 4 {
				time.Sleep(20 * time.Second)
				if err := speak(w.leader(), ref); err != nil {
					f.t.Fatal(err)
				}
			}
			if got, _ := w.leader().state.View().Target(ref); got.State != saltpeter.Lost {
				f.t.Errorf("a stranger that %s: a silent winner's target is %s after 80 s", name, got.State)
			}
		}
	})
}
