package app

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// pushedFiles gives files with jobs that are never due.
func pushedFiles(jobs ...string) []api.ConfigFile {
	text := "saltpeter_config: {launcher: local, auth: none}\n"
	for _, job := range jobs {
		text += job + ": {schedule: '0 0 1 1 *', targets: m1, command: 'true'}\n"
	}
	return []api.ConfigFile{{Name: "jobs.yaml", Text: text}}
}

func activeJobs(a *App) (names []string) {
	for _, j := range a.state.View().Revision().Jobs {
		names = append(names, j.Name)
	}
	return names
}

// What a person pushes through any node takes the place of the nodes' files, and stays so whoever leads, until files count again. What was made from
// another revision is refused with the differences.
func TestPush(t *testing.T) {
	inThree(t, nil, func(w *three) {
		time.Sleep(10 * time.Second)
		lead, other := w.leader().membership.NodeID, w.nodes[w.followers()[0]]
		ann := saltpeter.Actor{Name: "ann"}
		push := func(from uint64, dry bool, jobs ...string) (api.ConfigPushed, error) {
			return other.control.PushConfig(w.t.Context(), ann, api.ConfigPush{Files: pushedFiles(jobs...), From: from, DryRun: dry})
		}
		if got, err := push(0, true, "j", "k"); err != nil || got.InForce || got.Revision != 1 || !slices.Equal(got.Changes.Added, []string{"k"}) {
			t.Fatalf("a dry run: %+v, %v", got, err)
		}
		for range 2 { // the second changes nothing
			if got, err := push(1, false, "j", "k"); err != nil || !got.InForce || got.Revision != 2 {
				t.Fatalf("%+v, %v", got, err)
			}
		}
		for _, dry := range []bool{true, false} {
			_, err := push(1, dry, "j", "l")
			e, _ := err.(*saltpeter.Error)
			if e == nil || e.Code != saltpeter.CodeConflict || !strings.HasSuffix(e.Message, "they would add l; remove k") || !strings.Contains(e.Hint, "the changes since revision 1: remove k") {
				t.Errorf("made from an older revision: %+v", err)
			}
		}
		w.write(lead, "m")
		time.Sleep(10 * time.Second)
		w.kill(lead)
		time.Sleep(20 * time.Second)
		w.net.HealAll()
		w.start(lead)
		time.Sleep(20 * time.Second)
		for _, a := range w.nodes {
			if rev := a.state.View().Revision(); rev.Number != 2 || !rev.Pushed || rev.Actor != "ann" || !slices.Equal(activeJobs(a), []string{"j", "k"}) {
				t.Errorf("%s: revision %d of %s with %v", a.opts.Node.Name, rev.Number, rev.Actor, activeJobs(a))
			}
		}
		if _, err := other.control.UseFiles(w.t.Context(), ann, 1, false); saltpeter.CodeOf(err) != saltpeter.CodeConflict || !strings.HasSuffix(err.Error(), "would remove k") {
			t.Errorf("back to the files from a revision before: %v", err)
		}
		for _, dry := range []bool{true, false} {
			got, err := other.control.UseFiles(w.t.Context(), ann, 2, dry)
			if err != nil || got.InForce == dry || got.Changes == nil || !slices.Equal(got.Changes.Removed, []string{"k"}) || !slices.Equal(got.Others, []string{"n-" + lead}) {
				t.Errorf("back to the files: %+v, %v", got, err)
			}
		}
		past := w.leader().state.View().History()
		if last := past[len(past)-1]; last.Number != 3 || last.Pushed || last.By != "ann" || !slices.Equal(activeJobs(w.leader()), []string{"j"}) {
			t.Errorf("%+v with %v", last, activeJobs(w.leader()))
		}
	})
}

// Of two that are pushed at once through different nodes one is in force, as a whole, also where they are so large that they come in parts.
func TestPushesAtOnce(t *testing.T) {
	inThree(t, nil, func(w *three) {
		time.Sleep(10 * time.Second)
		for round, size := range []int{1, 2, 2000} {
			var both sync.WaitGroup
			var won [2]bool
			from := uint64(round + 1)
			for i, name := range w.followers()[:2] {
				var jobs []string
				for n := range size {
					jobs = append(jobs, fmt.Sprintf("%s-%04d-%s", name, n, strings.Repeat("x", 110)))
				}
				a := w.nodes[name]
				both.Go(func() {
					got, err := a.control.PushConfig(w.t.Context(), saltpeter.Actor{Name: name}, api.ConfigPush{Files: pushedFiles(jobs...), From: from})
					if won[i] = got.InForce; err != nil && saltpeter.CodeOf(err) != saltpeter.CodeConflict {
						t.Errorf("%s: %v", name, err)
					}
				})
			}
			both.Wait()
			rev := w.leader().state.View().Revision()
			if won[0] == won[1] || rev.Number != from+1 || len(rev.Jobs) != size || !strings.HasPrefix(rev.Jobs[0].Name, rev.Actor+"-") || !strings.HasPrefix(rev.Jobs[size-1].Name, rev.Actor+"-") {
				t.Errorf("won: %v; revision %d of %s with %d jobs", won, rev.Number, rev.Actor, len(rev.Jobs))
			}
		}
	})
}
