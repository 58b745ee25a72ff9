package ingest

import (
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// A job's splay spreads its start over time: each machine waits for a delay of its own before it runs the command.
// Normally the machine is launched only after that delay, or its wrapper waits by itself. Old wrappers can't do that,
// and ask for permission to start at once. The leader then tells them to ask again later.

// maxOldWrapperDelay is how long an older version of the wrapper keeps asking for permission to start its command. The
// leader can't delay the command any longer than this.
const maxOldWrapperDelay = 14 * time.Minute

// remainingSplayDelay returns how much of a target's splay is left. The splay is a start delay that differs from
// machine to machine. A result of zero or less means that the target may start now.
func (l *Leader) remainingSplayDelay(target *model.Target) time.Duration {
	run, job, ok := lookupRunAndJob(l.options.State.View(), target.Ref)
	if !ok || target.State != model.Launched {
		return 0
	}
	waitedBeforeLaunch := run.Splay != nil
	if job.Splay == 0 || waitedBeforeLaunch {
		return 0
	}

	delay := job.SplayDelay(target.Machine)
	if job.Splay > maxOldWrapperDelay {
		// Scale the delay down, so that it ends before an old wrapper gives up.
		fraction := delay.Seconds() / job.Splay.Seconds()
		delay = time.Duration(fraction * float64(maxOldWrapperDelay))
	}
	return l.remainingDelaySinceLaunch(target, delay)
}

// remainingDelaySinceLaunch returns how much is left of a delay that began when the target was launched. The result is
// negative if the delay is over.
func (l *Leader) remainingDelaySinceLaunch(target *model.Target, delay time.Duration) time.Duration {
	nowMillis := l.options.Committer.WrapperEnvelope().Millis
	elapsedMillis := max(nowMillis-target.LaunchedMillis, 0) // the clock may have been set back
	return delay - time.Duration(elapsedMillis)*time.Millisecond
}
