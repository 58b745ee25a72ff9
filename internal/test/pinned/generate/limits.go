package main

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// exceedLimits fills the bounded lists of the state, which a short random log never does.
func (w *world) exceedLimits() {
	w.apply(&fsm.LiftWindow{Scope: model.ScopeAll})
	w.editManyJobs()
	w.failOnManyMachines()
	w.repeatManyCommands()

	var commands []fsm.Command
	for i := range fsm.MaxMachinesWithUnreachedGateways + 1 {
		commands = append(commands, &fsm.SetUnreachedGateways{Machine: fmt.Sprint(i), URLs: []string{"wss://b"}})
	}
	w.apply(commands...)
}

func (w *world) editManyJobs() {
	for revision := range 2 {
		written := map[string]int{strings.Repeat("a", 64): revision, strings.Repeat("a", 65): revision}
		var jobs []*model.Job
		for i := range 25 {
			written[fmt.Sprint("key", i)] = revision
			job := newJob(fmt.Sprintf("j%02d", i))
			job.Group = "many"
			job.Notify = []string{"ops"}
			job.AsWritten = must(json.Marshal(written))
			jobs = append(jobs, job)
		}
		w.activateJobs(&fsm.ApplyConfig{}, model.DefaultSettings(), jobs)
	}
}

func (w *world) failOnManyMachines() {
	started, _ := w.apply(&fsm.StartRun{Request: model.StartRequest{
		Job: "j00", IdempotencyKey: "many",
	}}).(fsm.RunStarted)
	targets := &fsm.SetTargets{Run: started.Run, ListID: "1", Last: true}
	ends := &fsm.EndTargets{Run: started.Run}
	for i := range uint32(25) {
		targets.Machines = append(targets.Machines, fmt.Sprint("x", i))
		ends.Ends = append(ends.Ends,
			model.TargetEnd{Target: i, From: model.Launched, State: model.Unreachable})
	}
	report := &fsm.ReportProblems{Jobs: []fsm.JobReport{{Job: "j00"}}}
	w.apply(targets, &fsm.LaunchBatch{Run: started.Run}, ends, report)
	w.activateJobs(&fsm.ApplyConfig{}, model.DefaultSettings(), nil)
	w.apply(report)
}

// repeatManyCommands sends more commands than the state remembers, and then repeats them. The last ones have results
// of each size around the largest that is remembered.
func (w *world) repeatManyCommands() {
	const firstID = 10_000
	var requests []request
	for i := range 1100 {
		var command fsm.Command = &fsm.SetLaunchKey{KeyID: "k1"}
		if i >= 1000 {
			window := model.Window{Scope: model.ScopeMachine, Name: "m9", Reason: strings.Repeat("r", 950+i)}
			command = &fsm.SetWindow{Window: window}
		}
		requests = append(requests, request{fsm.Envelope{CommandID: uint64(firstID + i)}, command})
	}
	w.applyRequests(requests...)
	w.applyRequests(requests[1000:]...)
	w.applyRequests(requests[100], requests[99])
}
