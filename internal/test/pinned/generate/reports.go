package main

import (
	"strings"
	"time"

	"github.com/syscollective/saltpeter/app/alerts"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// reportProblems sends the reports that are due. Pacing can change without new rules, so some leaders report at random.
func (w *world) reportProblems() {
	if w.has("other pacing", 35) {
		if w.chance(15) {
			pace := fsm.ReportPace{LastMessageMillis: w.now, PauseMillis: pick[int64](w, 0, 1000)}
			w.apply(&fsm.ReportProblems{Jobs: []fsm.JobReport{{Job: "a", Pace: pace}, {Job: "b"}, {Job: "x"}}})
		}
		return
	}
	if due := alerts.DueReports(w.store.View(), time.UnixMilli(w.now)); due != nil {
		w.apply(pick(w, []fsm.Command{due}, []fsm.Command{due, due})...)
	}
}

// saltStateLines holds lines of a state job's output, and some that only resemble them.
var saltStateLines = []string{
	"failed pkg.installed nginx: no such package",
	"failed pkg.installed nginx: the lock is held",
	"failed service.running nginx",
	`failed file.managed "motd: a": no source`,
	"failed cmd.run " + strings.Repeat("x", 1000),
	"failed to connect",
	"failed cmd.run",
	"changed file.managed motd",
	"would change file.managed motd",
	"error: the pillar failed to render",
	"hello",
}

// firstOutput returns the updates with which a target's output begins. A state job's lines are cut at random.
func (w *world) firstOutput(t model.Target) []model.Update {
	if !w.runsFunction(t) {
		return []model.Update{{Kind: model.UpdateOutput, Seq: 1, Data: []byte("hello")}}
	}
	var text []byte
	for range pick(w, 1, 2, 4) {
		text = append(text, pick(w, pick(w, saltStateLines[:3], saltStateLines)...)+"\n"...)
	}
	cut := 1 + w.random.IntN(len(text)-1)
	return []model.Update{
		{Kind: model.UpdateOutput, Seq: 1, Data: text[:cut]},
		{Kind: model.UpdateOutput, Seq: 2, Data: text[cut:]},
	}
}

func (w *world) runsFunction(t model.Target) bool {
	r, _ := w.store.View().Run(t.Ref.Run)
	job, _ := w.store.View().Definition(r.Digest)
	return job.Function != ""
}
