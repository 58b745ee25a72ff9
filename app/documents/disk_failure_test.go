package documents

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/fsm"
)

func (r *outageRig) newDiskFailureReporter() *DiskFailureReporter {
	return &DiskFailureReporter{Forwarder: newPollingForwarder(r.store), IsWorking: r.hasLeader.Load, File: r.file}
}

func TestNodeThatKeepsStoppingReportsItsDiskOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const stopped = "Node n has stopped, because its disk is full or has failed: no space left on device"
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
		r.assertReceived("ops", stopped, "no longer a problem with the disk of n", stopped)
		r.assertReceived("dba")
	})
}

func TestStoppingNodeDoesNotRepeatAlertAboutItsDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newOutageRig(t)
		r.store.MustApply(&fsm.SetAlerts{Alerts: []saltpeter.Alert{{Kind: saltpeter.AlertDisk, Name: "n"}}})
		r.pass(time.Minute, true)

		r.newDiskFailureReporter().Report(t.Context(), syscall.ENOSPC)

		r.assertReceived("ops")
	})
}
