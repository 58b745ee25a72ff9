package app

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// configWithJobs returns configuration files with the given jobs, none of which becomes due during a test.
func configWithJobs(jobs ...string) []api.ConfigFile {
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

// A configuration pushed through any node replaces the nodes' files. It survives leader changes until a user switches
// back to the files. A push based on an outdated revision is rejected, and the error lists the differences.
func TestPushConfig(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		leader, other := tc.leader().membership.NodeID, tc.nodes[tc.followers()[0]]
		ann := model.Actor{Name: "ann"}
		push := func(from uint64, dryRun bool, jobs ...string) (api.ConfigPushed, error) {
			return other.apiBackend.PushConfig(tc.t.Context(), ann, api.ConfigPush{
				Files: configWithJobs(jobs...), From: from, DryRun: dryRun,
			})
		}
		if got, err := push(0, true, "j", "k"); err != nil || got.InForce || got.Revision != 1 ||
			!slices.Equal(got.Changes.Added, []string{"k"}) {
			t.Fatalf("dry-run push = %+v, %v, want k added but revision 1 still active", got, err)
		}
		for range 2 { // the second push changes nothing
			if got, err := push(1, false, "j", "k"); err != nil || !got.InForce || got.Revision != 2 {
				t.Fatalf("push = %+v, %v, want revision 2 active", got, err)
			}
		}
		for _, dryRun := range []bool{true, false} {
			_, err := push(1, dryRun, "j", "l")
			e, _ := err.(*model.Error)
			if e == nil || e.Code != model.CodeConflict ||
				!strings.HasSuffix(e.Message, "they would add l; remove k") ||
				!strings.Contains(e.Hint, "the changes since revision 1: remove k") {
				t.Errorf("push from an old revision = %+v, want CodeConflict listing the changes", err)
			}
		}
		tc.writeJob(leader, "m")
		time.Sleep(10 * time.Second)
		tc.kill(leader)
		time.Sleep(20 * time.Second)
		tc.net.HealAll()
		tc.start(leader)
		time.Sleep(20 * time.Second)
		for _, a := range tc.nodes {
			if rev := a.state.View().Revision(); rev.Number != 2 || !rev.Pushed || rev.Actor != "ann" ||
				!slices.Equal(activeJobs(a), []string{"j", "k"}) {
				t.Errorf("%s: revision %d by %s with jobs %v, want 2 pushed by ann with [j k]",
					a.opts.Node.Name, rev.Number, rev.Actor, activeJobs(a))
			}
		}
		_, err := other.apiBackend.UseFiles(tc.t.Context(), ann, 1, false)
		if model.CodeOf(err) != model.CodeConflict || !strings.HasSuffix(err.Error(), "would remove k") {
			t.Errorf("UseFiles from an old revision = %v, want CodeConflict about removing k", err)
		}
		for _, dryRun := range []bool{true, false} {
			got, err := other.apiBackend.UseFiles(tc.t.Context(), ann, 2, dryRun)
			if err != nil || got.InForce == dryRun || got.Changes == nil ||
				!slices.Equal(got.Changes.Removed, []string{"k"}) ||
				!slices.Equal(got.DifferingNodes, []string{"n-" + leader}) {
				t.Errorf("UseFiles = %+v, %v, want k removed, active unless a dry run", got, err)
			}
		}
		history := tc.leader().state.View().Revisions()
		if last := history[len(history)-1]; last.Number != 3 || last.Pushed || last.By != "ann" ||
			!slices.Equal(activeJobs(tc.leader()), []string{"j"}) {
			t.Errorf("last revision = %+v with jobs %v, want 3 from files by ann with [j]",
				last, activeJobs(tc.leader()))
		}
	})
}

// Of two concurrent pushes through different nodes, exactly one becomes active, and completely. That also holds for
// pushes so large that they are committed in parts.
func TestPushConfigConcurrently(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		for round, size := range []int{1, 2, 2000} {
			var wg sync.WaitGroup
			var activated [2]bool
			from := uint64(round + 1)
			for i, name := range tc.followers()[:2] {
				var jobs []string
				for n := range size {
					jobs = append(jobs, fmt.Sprintf("%s-%04d-%s", name, n, strings.Repeat("x", 110)))
				}
				a := tc.nodes[name]
				wg.Go(func() {
					got, err := a.apiBackend.PushConfig(tc.t.Context(), model.Actor{Name: name},
						api.ConfigPush{Files: configWithJobs(jobs...), From: from})
					activated[i] = got.InForce
					if err != nil && model.CodeOf(err) != model.CodeConflict {
						t.Errorf("%s: error = %v, want nil or CodeConflict", name, err)
					}
				})
			}
			wg.Wait()
			rev := tc.leader().state.View().Revision()
			if activated[0] == activated[1] || rev.Number != from+1 || len(rev.Jobs) != size ||
				!strings.HasPrefix(rev.Jobs[0].Name, rev.Actor+"-") ||
				!strings.HasPrefix(rev.Jobs[size-1].Name, rev.Actor+"-") {
				t.Errorf("activated = %v, revision %d by %s with %d jobs, want exactly one whole push",
					activated, rev.Number, rev.Actor, len(rev.Jobs))
			}
		}
	})
}

func TestPushRejectsTypoThatRemovesJob(t *testing.T) {
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		files := append(configWithJobs("k"), api.ConfigFile{
			Name: "typo.yaml", Text: "j: {shedule: never, targets: m1, command: x}\n",
		})

		_, err := tc.leader().apiBackend.PushConfig(tc.t.Context(), model.Actor{Name: "ann"},
			api.ConfigPush{Files: files, From: 1})

		if e, _ := err.(*model.Error); e == nil || len(e.Problems) != 1 || e.Problems[0].Path != "j.shedule" {
			t.Errorf("push = %+v, want one error at j.shedule", err)
		}

		_, err = tc.leader().apiBackend.PushConfig(tc.t.Context(), model.Actor{Name: "ann"},
			api.ConfigPush{Files: files, From: 8})

		if model.CodeOf(err) != model.CodeConflict {
			t.Errorf("push from another revision = %+v, want a conflict", err)
		}
	})
}

func TestPreviewShowsValuesButNoSecrets(t *testing.T) {
	const text = `
saltpeter_config: {launcher: local, auth: none, history_age: 1Xd, elasticsearch: 'secretX:9200', unknown: secretX}
saltpeter_notify: {chat: {webhook: 'http://127.0.0.1:1/secretX'}}
j:
  schedule: '0 X 1 1 *'
  targets: m1
  command: run secretX | grep a | gzip
  env: {A: secretX}
  secrets: {B: {pillar: secretX}}
  description: see http://wiki/secretX
  heartbeat_url: http://127.0.0.1:1/secretX
  batch_size: X
  reboot: {command: run secretX}
  unknown: secretX
  notify: [chat]
`
	files := func(digit string) []api.ConfigFile {
		return []api.ConfigFile{{Name: "jobs.yaml", Text: strings.ReplaceAll(text, "X", digit)}}
	}
	withCluster(t, nil, func(tc *testCluster) {
		time.Sleep(10 * time.Second)
		push := func(p api.ConfigPush) map[string]api.ChangeDetails {
			got, err := tc.leader().apiBackend.PushConfig(tc.t.Context(), model.Actor{Name: "ann"}, p)
			if err != nil || !got.Valid {
				tc.t.Fatalf("push = %+v, %v", got, err)
			}
			isQuoted := func(p model.Diagnostic) bool { return strings.Contains(p.Source, "gzip") }
			if slices.ContainsFunc(got.Problems, isQuoted) != p.ShowCommands {
				tc.t.Errorf("problems = %+v, want the command only with ShowCommands", got.Problems)
			}
			return got.Details
		}
		push(api.ConfigPush{Files: files("1"), From: 1})

		for _, isRestricted := range []bool{false, true} {
			details := push(api.ConfigPush{Files: files("2"), DryRun: true, Restricted: isRestricted})
			got := fmt.Sprint(details["j"].Values, details["saltpeter_config"].Values)
			const want = `[{batch_size 1 2} {schedule "0 1 1 1 *" "0 2 1 1 *"}] [{history_age "11d" "12d"}]`
			if got != want {
				t.Errorf("values = %s, want %s", got, want)
			}
			if starts := details["j"].NextStarts; len(starts) != 3 || starts[0].Time().UTC().Hour() != 2 {
				t.Errorf("next starts = %v, want three at 02:00", starts)
			}
		}
		for _, isRestricted := range []bool{false, true} {
			added := files("2")
			added[0].Text = strings.Replace(added[0].Text, "\nj:", "\nk:", 1)
			details := push(api.ConfigPush{Files: added, DryRun: true, Restricted: isRestricted})["k"]
			const want = `[{batch_size  2} {notify  ["chat"]} {schedule  "0 2 1 1 *"} {targets  "m1"}]`
			if got := fmt.Sprint(details.Values); got != want || len(details.NextStarts) != 3 {
				t.Errorf("new job = %v, want %s and three starts", details, want)
			}
		}
		values := push(api.ConfigPush{Files: files("2"), DryRun: true, ShowCommands: true})["j"].Values
		if len(values) != 4 || values[1].Old != `"run secret1 | grep a | gzip"` {
			t.Errorf("values with commands = %v, want command and reboot too", values)
		}
	})
}
