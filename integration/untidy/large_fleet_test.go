package untidy

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/storage/entry"
)

// BenchmarkUnsteadyFleet counts the messages about a job that fails on a random 1 % of 10,000 machines every five
// minutes for a day. The job then fails everywhere.
func BenchmarkUnsteadyFleet(b *testing.B) {
	var fleet []string
	for i := range 10_000 {
		fleet = append(fleet, fmt.Sprintf("m%05d", i))
	}
	for b.Loop() {
		w := newWorld(b, 1, upgradeFirst)
		keys := jobKeys{targets: []string{"any"}, channels: channelNames[:1], successPercent: 100, overlap: "job"}
		job := &jobHistory{name: "backup", versions: []jobKeys{keys}}
		w.jobs = []*jobHistory{job}
		w.activateConfig()

		for w.now < 24*time.Hour {
			w.runOnFleet(fleet, 1)
		}
		firstDay, brokenAt := len(job.messages), w.now
		w.runOnFleet(fleet, 100)

		if len(job.messages) == firstDay {
			b.Fatal("the failure on all machines was not reported")
		}
		// Changes that arrive at the same instant share a message.
		cameTogether := func(x, y message) bool { return x.at == y.at }
		messages := slices.CompactFunc(slices.Clone(job.messages[:firstDay]), cameTogether)
		b.ReportMetric(float64(len(messages)), "messages/day")
		b.ReportMetric((job.messages[firstDay].at - brokenAt).Seconds(), "s-until-reported")
		w.check(w.store.Close())
	}
}

// runOnFleet runs the first job on all machines at once, and then lets the leader report for five minutes.
func (w *world) runOnFleet(fleet []string, failPercent int) {
	started, err := w.commit(&fsm.StartRun{Request: model.StartRequest{
		Job: w.jobs[0].name, IdempotencyKey: w.now.String(),
	}})
	w.check(err)
	run := started.(fsm.RunStarted).Run
	_, err = w.commit(&fsm.SetTargets{Run: run, ListID: "1", Last: true, Machines: fleet})
	w.check(err)
	launched, err := w.commit(&fsm.LaunchBatch{Run: run})
	w.check(err)

	var commands []fsm.Command
	for i, machine := range fleet {
		ref, nonce := model.TargetRef{Run: run, Target: uint32(i)}, model.Nonce{1}
		wrapper := model.WrapperInfo{Launch: launched.(fsm.BatchLaunched).Launch.ID, Machine: machine, BootID: "b"}
		result := model.Update{Kind: model.UpdateResult, Seq: 1}
		if w.chance(failPercent) {
			result.Code = 1
		}
		commands = append(commands,
			&fsm.StartTarget{Request: model.GrantRequest{Ref: ref, Nonce: nonce, RequestNum: 1, Wrapper: wrapper}},
			&fsm.Report{Reports: []model.Report{{Ref: ref, Nonce: nonce, Updates: []model.Update{result}}}})
	}
	for batch := range slices.Chunk(commands, 1000) {
		w.commitAll(batch)
	}

	for end := w.now + 5*time.Minute; w.now < end; w.now += stepInterval {
		w.nextRun = run + 1 // keeps the run out of the checker's history
		w.report()
	}
}

func (w *world) commitAll(commands []fsm.Command) {
	var data []byte
	for _, command := range commands {
		encoded, err := fsm.Encode(fsm.Envelope{Millis: w.wall().UnixMilli(), Term: w.term}, command)
		w.check(err)
		data = entry.AppendCommand(data, encoded)
	}
	w.index++
	w.store.Apply(&raft.Log{Index: w.index, Term: w.term, Data: data})
	w.check(w.store.Err())
}
