//go:build kernel

package guest

import (
	"os"
	"strings"
	"testing"
	"time"
)

const (
	bootIDPath = "/proc/sys/kernel/random/boot_id"
	// rebootLog gets a line with the boot ID from each of the job's commands.
	rebootLog = "/var/tmp/reboot.log"
)

// TestRebootJob doesn't return during the first boot, so the name of this file makes it the last test. The script
// "boot" runs it again after the reboot.
func TestRebootJob(t *testing.T) {
	if err := checkMark("/proc/cmdline"); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(rebootLog); err != nil {
		startRebootJob(t)
		time.Sleep(maxWait) // the shutdown ends this process
		t.Fatalf("the machine hasn't rebooted:\n%s", shell(t, "spctl why patch"))
	}

	shell(t, "spctl cluster wait")
	run := shell(t, "spctl runs patch -o name")
	got := waitForResult(t, run)

	if got.State != "ok" || !strings.Contains(shell(t, "spctl runs show -o json "+run), `"state":"ok"`) {
		t.Errorf("the job ended with %+v, want ok:\n%s", got, shell(t, "spctl why patch"))
	}
	log := readFile(t, rebootLog)
	before, after := strings.Fields(log)[1], readFile(t, bootIDPath)
	if before == after {
		t.Errorf("the boot ID is still %s", before)
	}
	if want := "command " + before + "\nreboot " + before + "\ncheck " + after; log != want {
		t.Errorf("the job's commands logged:\n%s\nwant:\n%s", log, want)
	}
}

func startRebootJob(t *testing.T) {
	record := func(name string) string { return "echo " + name + " $(cat " + bootIDPath + ") >> " + rebootLog }
	startNode(t, manualJob("patch", record("command"), "batch_size: 1", "reboot:",
		"  command: "+record("reboot")+"; systemctl reboot",
		"  check: "+record("check")))
	shell(t, "systemctl enable saltpeter")

	tryShell("spctl start --yes patch") // the shutdown may interrupt it
}
