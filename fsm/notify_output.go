package fsm

import (
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// A job can send the output of its machines to notification channels (notify_output). The state machine only
// emits an output event, and a reader of the change feed then fetches and sends the output.
//
// Exactly one event covers each machine that has a confirmed result: the event of its run, or an event of its own if
// its result arrives late. A retry is a separate run, with its own event. A run's event need not list the machines. A
// confirmed result never changes again, so the reader finds the same machines whenever it reads the event.
//
// Output events also go into the list of recent notifications, state.AlertEvents, which they share with alerts.

const (
	// maxRecentOutputEvents is how many output events the list of recent notifications normally keeps. Without this
	// limit, the output of a frequent job would push all alerts out of the list.
	maxRecentOutputEvents = 20
	// maxPendingOutputEvents limits the number of output events in the list of recent notifications. The normal limit
	// is maxRecentOutputEvents, but undelivered events are kept up to this higher one.
	maxPendingOutputEvents = 80
)

// emitRunOutputEvent emits an event that sends a run's output to the job's notification channels. It is called whenever
// a run finishes.
func (a *applier) emitRunOutputEvent(r *run) {
	// Emit nothing during a restore or recovery: the run may already have finished in the state that was lost.
	channels := a.s.channelsNotifiedOfOutput(r)
	if len(channels) == 0 || a.changingEpoch {
		return
	}

	// The event counts the machines that it covers, and refers to the first one.
	e := model.Event{Channels: channels}
	isFirst := true
	for i := range r.numTargets() {
		t := r.targetAt(i)
		arrivedLate := t.hasFlag(flagReplaced) // a late result already has an event of its own
		if arrivedLate || !a.s.hasOutputToSend(t) {
			continue
		}
		if isFirst {
			e.Ref.Target = i
			isFirst = false
		}
		a.s.countInOutputEvent(&e, t)
	}
	if !isFirst {
		a.emitOutputEvent(r, e)
	}
}

// emitLateOutputEvent handles a result that arrives after its machine was declared lost. It emits an event so that the
// job's notification channels deliver the output.
func (a *applier) emitLateOutputEvent(r *run, i uint32) {
	t := r.targetAt(i)
	channels := a.s.channelsNotifiedOfOutput(r)
	if len(channels) == 0 || !a.s.hasOutputToSend(t) {
		return
	}
	e := model.Event{
		Channels:     channels,
		Ref:          model.TargetRef{Target: i},
		Machine:      t.machineName(),
		IsLateResult: true, // the real result replaces the one that the leader had assumed
	}
	a.s.countInOutputEvent(&e, t)
	a.emitOutputEvent(r, e)
}

// hasOutputToSend reports whether t has a confirmed result and printed anything, even if that output is no longer
// stored. Before Rules6, t must also have succeeded.
func (s *state) hasOutputToSend(t *target) bool {
	isCovered := t.State == model.OK
	if s.rulesActive(sendsOutputOfFailures) {
		isCovered = t.State.Final() && !t.hasFlag(flagAssumed)
	}
	return isCovered && t.StoredBytes+t.TruncatedBytes > 0
}

func (s *state) countInOutputEvent(e *model.Event, t *target) {
	if t.State == model.OK {
		e.OKCount++
	}
	if s.rulesActive(sendsOutputOfFailures) {
		e.Counted++
	}
}

// channelsNotifiedOfOutput returns the notification channels that receive the output of r. They come from the job's
// current definition. If the job was removed, they come from the definition that r started with.
func (s *state) channelsNotifiedOfOutput(r *run) []string {
	// Clusters that haven't activated Rules5 send no output.
	if !s.rulesActive(sendsOutputToChannels) {
		return nil
	}

	digest := r.Digest
	if j, ok := s.jobs.Get(r.Job); ok && j.Active {
		digest = j.Digest
	}

	// A removed job may name channels that were removed or redefined too.
	names := slices.Clone(s.definitionByDigest(digest).job.NotifyOutput)
	return slices.DeleteFunc(names, func(name string) bool { return !s.channelAcceptsOutput(name) })
}

// channelAcceptsOutput reports whether the named notification channel exists and can receive a run's output.
func (s *state) channelAcceptsOutput(name string) bool {
	return slices.ContainsFunc(s.revision.Settings.Channels, func(c model.Channel) bool {
		return c.Name == name && c.AcceptsOutput()
	})
}

// emitOutputEvent emits a notification event about the output of run r. It also adds the event to the list of recent
// notifications.
func (a *applier) emitOutputEvent(r *run, e model.Event) {
	// Each channel needs its own change feed reader to deliver output. Create the reader on first use.
	for _, channel := range e.Channels {
		a.s.addFeedReader(model.OutputReaderOfChannel(channel), a.env.Millis)
	}

	e.Type = model.EventOutput
	e.Job = r.Job
	e.Group = r.Group
	e.Run = r.ID
	e.Ref.Run = r.Num
	a.s.trimRecentOutputEvents()
	a.emitAlertEvent(e) // appends e to both the change feed and the list
}

// trimRecentOutputEvents makes room for one more output event in the list of recent notifications.
func (s *state) trimRecentOutputEvents() {
	var kept []model.Event // a new list, because views share the old one

	// Go from newest to oldest. Start counting at 1, for the event that is about to be added.
	outputCount := 1
	for _, e := range slices.Backward(s.AlertEvents) {
		switch {
		case e.Type != model.EventOutput:
			kept = append(kept, e)
		case outputCount < maxRecentOutputEvents || (outputCount < maxPendingOutputEvents && s.isOutputPending(&e)):
			kept = append(kept, e)
			outputCount++
		}
	}
	slices.Reverse(kept)
	s.AlertEvents = kept
}

// isOutputPending reports whether the given output event still has to be delivered to any of its notification channels.
func (s *state) isOutputPending(e *model.Event) bool {
	return slices.ContainsFunc(e.Channels, func(channel string) bool {
		i, found := s.findFeedReader(model.OutputReaderOfChannel(channel))
		return found && s.Readers[i].Next <= e.Seq // Next is the reader's first undelivered event
	})
}
