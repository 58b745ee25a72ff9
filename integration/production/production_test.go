//go:build system

package production

import (
	"flag"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

var (
	sceneNames = flag.String("scenes", "", "the scenes to run, separated by spaces; all by default")
	programs   = flag.String("programs", "", "the commit whose programs are tested; this checkout by default")
	keep       = flag.Bool("keep", false, "leave the hosts running")
	reuse      = flag.Bool("reuse", false, "run the scenes on the deployment that is already running")
	stopAfter  = flag.String("stop-after", "", `"hosts" or "page": do only that much of the setup, and run no scene`)
)

// A scene begins with a healthy deployment, and must leave one behind even if it fails.
type scene struct {
	name string
	play func(*rig)
}

var scenes = []scene{
	{"push", pushFromCI},
	{"certificate", replaceCertificate},
	{"lost-cache", loseCache},
	{"role", changeRole},
	{"retirement", retireMinion},
	{"alerts", checkAlerts},
	{"silenced", pageNobodyForSilencedJobs},
	{"on-call", pageForEachNewProblem},
	{"timeout", spareDaemonsOnTimeout},
	{"dead-master", stopOneMaster},
	{"dead-host", killHostWithMinionsOnAllMasters},
	{"failover", killHostWithFailoverMinions},
	{"nginx", func(r *rig) { useBalancer(r, "nginx") }},
	{"haproxy", func(r *rig) { useBalancer(r, "HAProxy") }},
	{"backup", restoreNightlyBackup},
	{"lost-reserve", removeNodeWithoutReplacement},
	{"patch-night", patchAndRebootEveryHost}, // late, because reboots hold back messages for five minutes
	{"all-down", stopAllNodes},
	{"lost-majority", recoverAndBootLostHosts},
	{"foreign-restore", restoreWhileOldClusterRuns},
	{"quickstart", growFromQuickstart},
	{"upgrade", upgradeAndGoBack}, // must be last, because it leaves the last release installed
}

func TestProduction(t *testing.T) {
	selected := selectScenes(t)
	ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	r := &rig{T: t, interrupted: ctx.Done(), began: time.Now(), killedAt: map[string]time.Time{}}
	r.dir = r.mustExec("./hosts", "dir")

	if !*reuse {
		r.startHosts()
		if *stopAfter == "hosts" {
			return
		}
		r.followProductionPage()
		if *stopAfter == "page" {
			return
		}
	}
	r.startWorkload()

	for _, s := range selected {
		t.Run(s.name, func(t *testing.T) {
			r.T = t
			r.runScene(s)
		})
		r.T = t
		if ctx.Err() != nil {
			t.Fatal("interrupted")
		}
	}
}

func selectScenes(t *testing.T) []scene {
	wanted := strings.Fields(*sceneNames)
	var known []string
	var selected []scene
	for _, s := range scenes {
		known = append(known, s.name)
		if len(wanted) == 0 || slices.Contains(wanted, s.name) {
			selected = append(selected, s)
		}
	}
	for _, name := range wanted {
		if !slices.Contains(known, name) {
			t.Fatalf("there is no scene %q; the scenes are %v", name, known)
		}
	}
	return selected
}

// runScene runs a scene, and checks what must hold in all scenes.
func (r *rig) runScene(s scene) {
	defer func() {
		if r.Failed() {
			r.logDiagnostics()
			r.checkedUntil = time.Now() // the next scene is not to blame
		}
	}()
	s.play(r)
	r.checkWorkload()
}

// logDiagnostics logs the cluster's own view, for the person who reads a failure.
func (r *rig) logDiagnostics() {
	out, _ := r.try("salt-1", `set +e; spctl status; spctl runs --state unsuccessful --limit 15
		journalctl -u saltpeter -n 15 -o cat`)
	r.Log(out)
}
