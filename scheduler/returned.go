package scheduler

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/sleep"
)

const (
	// pieceOf is how much output one update takes, in bytes, and updatesPerReport how many updates one report.
	pieceOf, updatesPerReport = 32 << 10, 4
)

// look brings into the replicated state what comes back, and assumes the outcome of what was to end and did not. It ends when nothing more
// is to be expected.
func (d *directRun) look(ctx context.Context) {
	wait, over := lookSoon, never
	for {
		sleep.For(ctx, wait)
		if ctx.Err() != nil {
			return
		}
		wanted := d.targets(func(t *saltpeter.Target) bool { return !t.State.Final() || t.Presumed })
		open, now := d.open(), d.l.clock.now()
		switch {
		case len(wanted) == 0:
			return
		case len(open) > 0:
			wait = min(wait*5/4, lookRarest)
		case over == never:
			over, wait = now+lateFor, lookLate
		case now >= over:
			return
		}
		d.reportReturns(ctx, wanted)
		d.endOverdue(ctx, open, now)
	}
}

// reportReturns records what came back of targets that have no confirmed outcome.
func (d *directRun) reportReturns(ctx context.Context, wanted []saltpeter.Target) {
	x, err := d.launcher()
	if err != nil {
		return
	}
	got, err := x.Returned(ctx, d.launchOf(wanted), d.job)
	if err != nil {
		return // asked again
	}
	by := make(map[string]*saltpeter.Returned, len(got))
	for i := range got {
		by[got[i].Machine] = &got[i]
	}
	var reports []saltpeter.Report
	for _, t := range wanted {
		if ret := by[t.Machine]; ret != nil {
			reports = append(reports, d.reportsOf(&t, ret)...)
		}
	}
	d.report(ctx, reports)
}

// reportsOf cuts what a machine brought back into reports, without what the replicated state has. The same return always gives the same numbers,
// so that whoever leads goes on where another stopped.
func (d *directRun) reportsOf(t *saltpeter.Target, ret *saltpeter.Returned) (reports []saltpeter.Report) {
	if ret.Declined {
		declined := saltpeter.Update{Kind: saltpeter.UpdateDeclined, Text: ret.Text}
		if ret.Unmatched {
			declined.Cause = saltpeter.EndUnmatched
		}
		return []saltpeter.Report{d.reportOf(t.Ref.Target, declined)}
	}
	updates := updatesOf(ret, d.job.OutputLimit)
	for len(updates) > 0 && updates[0].Seq < t.NextSeq {
		updates = updates[1:]
	}
	for some := range slices.Chunk(updates, updatesPerReport) {
		reports = append(reports, d.reportOf(t.Ref.Target, some...))
	}
	return reports
}

// updatesOf says as a winner's updates what a machine brought back. Of output beyond the limit only the length is kept.
func updatesOf(ret *saltpeter.Returned, limit int64) (updates []saltpeter.Update) {
	seq := uint64(1)
	out := ret.Output[:min(int64(len(ret.Output)), max(limit, 0))]
	left := len(ret.Output) - len(out) + ret.LeftOut
	for piece := range slices.Chunk(out, pieceOf) {
		updates = append(updates, saltpeter.Update{Kind: saltpeter.UpdateOutput, Seq: seq, Data: piece})
		seq++
	}
	if left > 0 {
		updates = append(updates, saltpeter.Update{Kind: saltpeter.UpdateSkip, Seq: seq, Skipped: uint64(left)})
		seq++
	}
	end := saltpeter.Update{Kind: saltpeter.UpdateResult, Seq: seq, Code: ret.Code, Text: ret.Text}
	if ret.Code < 0 { // by a signal
		end.Signal, end.Code = -ret.Code, 128-ret.Code
	}
	if ret.TimedOut {
		end.Cause = saltpeter.EndTimeout
	}
	return append(updates, end)
}

// endOverdue has the outcome assumed of targets that were to end by now, and sees to it that those to be killed are.
func (d *directRun) endOverdue(ctx context.Context, open []saltpeter.Target, now time.Duration) {
	var ends []saltpeter.TargetEnd
	var soft, hard []string
	for i := range open {
		t := &open[i]
		k := d.kills[t.Machine]
		if k == nil && t.Killing {
			k = &kill{known: now, soft: never}
			d.kills[t.Machine] = k
		}
		switch {
		case k == nil:
		case k.soft == never:
			soft = append(soft, t.Machine)
		case !k.hard && now >= k.soft+d.job.KillGrace:
			hard = append(hard, t.Machine)
		}
		if end := d.overdue(t, now); end != nil && now >= d.forced[t.Machine] {
			d.forced[t.Machine] = now + unanswered
			ends = append(ends, *end)
		}
	}
	if d.stop(ctx, soft, false) {
		for _, m := range soft {
			d.kills[m].soft = now
		}
	}
	if d.stop(ctx, hard, true) {
		for _, m := range hard {
			d.kills[m].hard = true
		}
	}
	d.end(ends)
}

// overdue gives the end of a target that was to have ended long ago.
func (d *directRun) overdue(t *saltpeter.Target, now time.Duration) *saltpeter.TargetEnd {
	end := &saltpeter.TargetEnd{Target: t.Ref.Target, From: t.State}
	k := d.kills[t.Machine]
	switch {
	case k != nil && now >= k.known+forceAfter:
		end.State = saltpeter.Killed
		end.Text = fmt.Sprintf("killed; nothing came back from %s within %s, the command may still run there", t.Machine, forceAfter)
	case t.State == saltpeter.Started && d.job.Timeout > 0 && now >= d.lastPublished()+d.job.Timeout+forceAfter:
		end.State = saltpeter.TimedOut
		end.Text = fmt.Sprintf("nothing came back from %s within %s after the timeout of %s, the command may still run there", t.Machine, forceAfter, d.job.Timeout)
	default:
		return nil
	}
	return end
}

// stop has machines end the command, and reports whether they were told. What it achieves is seen in what comes back, or doesn't.
func (d *directRun) stop(ctx context.Context, machines []string, hard bool) bool {
	if len(machines) == 0 {
		return false
	}
	x, err := d.launcher()
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, lookRarest)
		defer cancel()
		err = x.Stop(ctx, d.launch, machines, hard)
	}
	if err != nil && ctx.Err() == nil {
		d.l.log.Warn("stop", "run", d.launch.RunID, "launch", d.launch.ID.String(), "err", err)
	}
	return err == nil
}
