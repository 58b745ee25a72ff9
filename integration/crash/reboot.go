package crash

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
)

// rebootSteps lists the steps of a machine's turn, in order. The test performs "boot", and stepScript the others.
var rebootSteps = []string{"command", "if", "down", "boot", "check"}

// rebootPoints returns the crash points of a rolling reboot. Each name has the form POINT@STEP.
func rebootPoints() []crashPoint {
	points := []crashPoint{{"publish.before@boot", byReboot}, {"commit.after.StartTarget@down", byReboot}}
	for _, step := range []string{"command", "if", "down", "check"} {
		for _, name := range []string{"before.StartTarget", "after.StartTarget", "before.Report", "after.Report"} {
			points = append(points, crashPoint{"propose." + name + "@" + step, byReboot})
		}
	}
	return points
}

// In these files, DIR stands for the cluster's directory, and WRAPPER for the path of sp_wrapper.
const (
	patchJobYAML = `patch:
  schedule: never
  targets: 'm[12]'
  command: DIR/step.sh command
  batch_size: 1
  reboot:
    if: DIR/step.sh if
    command: DIR/step.sh down
    check: DIR/step.sh check
    timeout: 10m
`
	// stepScript logs its step, and waits while the test holds that step. It only marks its machine as down.
	stepScript = `#!/bin/sh
echo "$SP_MACHINE_ID $1" >> DIR/steps
echo "$1"
while [ -e "DIR/hold-$1" ]; do sleep 0.05; done
[ "$1" != down ] || : > "DIR/$SP_MACHINE_ID.down"
`
	// bootShimScript starts no wrapper on a machine that is down, and tells other wrappers about the last boot.
	bootShimScript = `#!/bin/sh
for arg; do
  [ "$previous" != --machine ] || machine=$arg
  previous=$arg
done
[ ! -e "DIR/$machine.down" ] || exit 0
SP_INIT_START=$(cat "DIR/$machine.boot" 2>/dev/null) exec WRAPPER "$@"
`
)

func (ch *chain) path(name string) string { return filepath.Join(ch.cluster.Dir, name) }

// runRebootCases runs one rolling reboot for each case, and then stops the nodes.
func (ch *chain) runRebootCases(ctx context.Context, results []Result) ([]rig.Violation, error) {
	if err := ch.addPatchJob(ctx); err != nil {
		return nil, err
	}
	for i := range results {
		result := &results[i]
		ch.caseStarts = append(ch.caseStarts, time.Now())
		err := ch.crashDuringReboot(ctx, result.Case)
		if err == nil {
			result.Hits = 1
			result.Violations, err = ch.finishAndCheckReboot(ctx)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", result.Case, err)
		}
		result.Elapsed = time.Since(ch.caseStarts[i])
		ch.logf("%-36s hits %d, %.1f s", result.Case, result.Hits, result.Elapsed.Seconds())
	}
	err := errors.Join(ch.cluster.CheckAllAlive(), ch.cluster.StopAll())
	return ch.cluster.LogErrors(), err
}

func (ch *chain) addPatchJob(ctx context.Context) error {
	fill := strings.NewReplacer("DIR", ch.cluster.Dir, "WRAPPER", ch.cluster.Bin.Wrapper).Replace
	err := errors.Join(
		os.WriteFile(ch.cluster.Wrapper, []byte(fill(bootShimScript)), 0o755),
		os.WriteFile(ch.path("step.sh"), []byte(fill(stepScript)), 0o755),
		os.WriteFile(ch.path("patch.new"), []byte(fill(patchJobYAML)), 0o644),
		os.Rename(ch.path("patch.new"), ch.path("config/patch.yaml")),
	)
	if err != nil {
		return err
	}
	return rig.Await(ctx, "the job patch",
		func() error { return ch.cluster.Get(ctx, "/jobs/patch", new(struct{})) })
}

// crashDuringReboot starts a rolling reboot, and makes the leader hit the case's point during the first machine's turn.
// It returns once the cluster has a leader again.
func (ch *chain) crashDuringReboot(ctx context.Context, testCase Case) error {
	point, step, _ := strings.Cut(testCase.Point, "@")
	held := slices.Index(rebootSteps, step) // the rollout waits in this step while the leader is armed
	if strings.HasSuffix(point, ".StartTarget") {
		held--
	}
	if err := os.WriteFile(ch.path("steps"), nil, 0o644); err != nil {
		return err
	}
	if held >= 0 {
		if err := ch.startAndHoldReboot(ctx, rebootSteps[held]); err != nil {
			return err
		}
	}

	leaders, err := ch.chooseNodesToArm(ctx, crashPoint{})
	if err != nil {
		return err
	}
	crashLog := nodeCrashLogPath(leaders[0])
	hitsBefore := len(readHits(crashLog))
	if err := armNode(leaders[0], point+":"+testCase.Action); err != nil {
		return err
	}
	if held >= 0 {
		err = os.Remove(ch.path("hold-" + rebootSteps[held]))
	} else {
		// The node may crash before it responds.
		ch.background.Go(func() error {
			_, err := ch.operator.StartManualRun(ctx, "patch")
			return err
		})
	}
	if err != nil {
		return err
	}

	err = rig.Await(ctx, "the leader to hit the point", func() error {
		switch {
		case len(readHits(crashLog)) > hitsBefore:
			return nil
		case step == "check":
			return errors.Join(ch.bootMachines(), errors.New("no hit"))
		default: // a machine that is down stays down until the leader has crashed
			return errors.New("no hit")
		}
	})
	if err != nil {
		return err
	}
	return errors.Join(ch.restartOrResume(ctx, leaders, testCase.Action, time.Now()), ch.background.Wait())
}

// startAndHoldReboot starts a rolling reboot, and waits until its first machine is held in the step. By then the step's
// output is stored, so its next report has the result.
func (ch *chain) startAndHoldReboot(ctx context.Context, step string) error {
	if err := os.WriteFile(ch.path("hold-"+step), nil, 0o644); err != nil {
		return err
	}
	run, err := ch.operator.StartManualRun(ctx, "patch")
	if err != nil {
		return err
	}
	return rig.Await(ctx, "the step "+step, func() error {
		log, err := os.ReadFile(ch.path("steps"))
		machine, _, hasBegun := strings.Cut(string(log), " ")
		if !hasBegun {
			return errors.Join(err, errors.New("no command has started"))
		}
		if step == "boot" {
			_, err := os.Stat(ch.path(machine + ".down"))
			return err
		}
		output, err := ch.cluster.Output(ctx, run, machine)
		if !strings.HasSuffix(string(output), step+"\n") {
			return errors.Join(err, ch.bootMachines(), fmt.Errorf("the output is %q", output))
		}
		return nil
	})
}

// bootMachines boots the machines that have been down for a second.
func (ch *chain) bootMachines() error {
	for _, machine := range []string{"m1", "m2"} {
		downFile := ch.path(machine + ".down")
		if info, err := os.Stat(downFile); err != nil || time.Since(info.ModTime()) < time.Second {
			continue
		}
		log, err := os.OpenFile(ch.path("steps"), os.O_WRONLY|os.O_APPEND, 0)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintln(log, machine, "boot")
		initStart := fmt.Append(nil, time.Now().UnixMilli())
		err = errors.Join(err, log.Close(), os.WriteFile(ch.path(machine+".boot"), initStart, 0o644))
		if err := errors.Join(err, os.Remove(downFile)); err != nil {
			return err
		}
	}
	return nil
}

// finishAndCheckReboot waits for the newest run to end, and compares it with the log that its commands wrote.
func (ch *chain) finishAndCheckReboot(ctx context.Context) (violations []string, err error) {
	var run string
	err = rig.Await(ctx, "the end of the rollout", func() error {
		runs, err := rig.List[rig.Run](ctx, ch.cluster, "/jobs/patch/runs")
		if len(runs) == 0 || runs[0].Ended == nil {
			return errors.Join(err, ch.bootMachines(), fmt.Errorf("the job has the runs %+v", runs))
		}
		run = runs[0].ID
		return nil
	})
	if err != nil {
		return nil, err
	}

	targets, err := rig.List[rig.Target](ctx, ch.cluster, "/runs/"+run+"/machines")
	if err != nil {
		return nil, err
	}
	for _, target := range targets {
		output, err := ch.cluster.Output(ctx, run, target.Machine)
		if err != nil {
			return nil, err
		}
		if target.State != "ok" || target.TwoHosts || string(output) != "command\nif\ndown\ncheck\n" {
			violations = append(violations, fmt.Sprintf("%s ended as %+v with the output %q", run, target, output))
		}
	}

	turnOf := func(machine string) string { return machine + " " + strings.Join(rebootSteps, "\n"+machine+" ") + "\n" }
	log, err := os.ReadFile(ch.path("steps"))
	if got := string(log); got != turnOf("m1")+turnOf("m2") && got != turnOf("m2")+turnOf("m1") {
		violations = append(violations, fmt.Sprintf("%s ran %q, want one whole turn after the other", run, got))
	}
	return violations, err
}
