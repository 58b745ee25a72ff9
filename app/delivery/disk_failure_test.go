package delivery

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func (r *outageRig) newDiskFailureReporter() *DiskFailureReporter {
	return &DiskFailureReporter{
		Forwarder: newPollingForwarder(r.store), IsWorking: r.hasLeader.Load, MarkerPrefix: r.file,
	}
}

func TestNodeThatKeepsStoppingReportsItsDiskOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const stopped = "Node n has stopped, because of its disk or its data: no space left on device"
		r := newOutageRig(t)

		for range 3 {
			r.newDiskFailureReporter().Report(t.Context(), syscall.ENOSPC)
		}
		go r.newDiskFailureReporter().ReportRecovery(t.Context())
		r.pass(5*time.Minute, false)
		r.pass(50*time.Second, true)
		r.assertReceived("ops", stopped)

		r.pass(time.Minute, true)
		r.newDiskFailureReporter().Report(t.Context(), syscall.ENOSPC)
		r.assertReceived("ops", stopped, "works again on node n", stopped)
		r.assertReceived("dba")
	})
}

func TestChannelThatWasDownLearnsOfDiskFailureNextTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newOutageRig(t)

		for _, isDown := range []bool{true, false} {
			r.isChatDown.Store(isDown)
			r.newDiskFailureReporter().Report(t.Context(), syscall.ENOSPC)
		}

		r.assertReceived("ops", "has stopped")
		r.assertReceived("chat", "has stopped")
	})
}

func TestRemovalEndsAlertOfStoppedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newOutageRig(t)
		removal := time.Now().Add(time.Minute)
		members := func() map[string]string {
			if time.Now().After(removal) {
				return nil
			}
			return map[string]string{"2": "n2", "3": "n3"}
		}

		go r.newDiskFailureReporter().ReportRemovals(t.Context(), members, func(id string) bool { return id == "2" })

		r.pass(50*time.Second, true)
		r.assertReceived("ops")
		r.pass(time.Hour, true)
		r.assertReceived("ops", "Node n2, which had stopped, is no longer a member")
	})
}
