//go:build kernel

package guest

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// unusualSettings lists settings of the node's unit, each with the property that commands must then have.
var unusualSettings = []struct{ setting, property, want string }{
	{"OOMScoreAdjust=100", "oom_score_adj", "100"},
	{"Nice=3", "nice", "3"},
	{"CPUSchedulingPolicy=batch", "scheduling policy", fmt.Sprint(unix.SCHED_BATCH)},
	{"IOSchedulingPriority=6", "I/O priority", "best-effort: prio 6"},
	{"UMask=0037", "Umask", "0037"},
	{"LimitNOFILE=1234:5678", "Max open files", "1234 5678"},
	{"LimitCORE=4096:8192", "Max core file size", "4096 8192"},
	{"Environment=UNUSUAL=yes", "$UNUSUAL", "yes"},
}

func TestCommandInheritsSameFromAnyWrapper(t *testing.T) {
	var settings []string
	for _, s := range unusualSettings {
		settings = append(settings, s.setting)
	}
	// The wrapper prepares each of these commands in a different way.
	jobs := []string{"hold", "as-nobody", "limited"}
	startNode(t, manualJob("long", "sleep infinity")+
		manualJob("as-nobody", holdCommand, "user: nobody")+
		manualJob("limited", holdCommand, "limits: {memory: 64MiB}"), settings...)

	fromNewWrapper := map[string]map[string]string{}
	t.Run("new", func(t *testing.T) {
		for _, job := range jobs {
			run := hold(t, job)
			if run.wrapper.hasArgument(t, "waiting") {
				t.Errorf("%s has a waiting wrapper", job)
			}
			fromNewWrapper[job] = readProperties(t, run.command)
			checkOOMScores(t, run, "100")
			run.finish(t)

			for _, s := range unusualSettings {
				if got := fromNewWrapper[job][s.property]; got != s.want {
					t.Errorf("%s: with %s, %s is %q, want %q", job, s.setting, s.property, got, s.want)
				}
			}
		}
	})
	compare := func(name string, wrapper process) {
		t.Run(name, func(t *testing.T) {
			for _, job := range jobs {
				run := hold(t, job)
				if run.wrapper != wrapper {
					t.Errorf("the wrapper of %s is %d, want %d", job, run.wrapper, wrapper)
				}
				compareProperties(t, job, readProperties(t, run.command), fromNewWrapper[job])
				checkOOMScores(t, run, "100")
				run.finish(t)
			}
		})
	}

	wrapper := startWaitingWrapper(t)
	compare("waiting", wrapper)

	wrapper = handOver(t, wrapper)
	compare("after one handover", wrapper)

	startRun(t, "long") // after ten seconds, this causes a handover too
	wrapper = handOver(t, waitForSuccessor(t, wrapper))
	compare("after three handovers", wrapper)
}

// readProperties returns all that a process has inherited, without the names and numbers that differ in every run.
func readProperties(t *testing.T, p process) map[string]string {
	t.Helper()
	scheduling, err := unix.SchedGetAttr(int(p), 0)
	if err != nil {
		t.Fatal(err)
	}
	properties := map[string]string{
		"nice":                fmt.Sprint(scheduling.Nice),
		"scheduling policy":   fmt.Sprint(scheduling.Policy),
		"scheduling priority": fmt.Sprint(scheduling.Priority),
		"I/O priority":        shell(t, fmt.Sprint("ionice -p ", p)),
		"cgroup":              regexp.MustCompile(`-[^/]*\.scope$`).ReplaceAllString(p.read(t, "cgroup"), ""),
	}
	for _, file := range []string{"oom_score_adj", "personality", "timerslack_ns", "coredump_filter"} {
		properties[file] = p.read(t, file)
	}
	for field := range strings.FieldsSeq("Umask SigBlk SigIgn SigPnd ShdPnd Uid Gid Groups TracerPid " +
		"CapInh CapPrm CapEff CapBnd CapAmb NoNewPrivs Seccomp_filters Cpus_allowed THP_enabled") {
		properties[field] = p.status(t, field)
	}
	limitLine := regexp.MustCompile(`(?m)^(Max .*?)  +(\w+) +(\w+)`)
	for _, match := range limitLine.FindAllStringSubmatch(p.read(t, "limits"), -1) {
		properties[match[1]] = match[2] + " " + match[3]
	}
	for variable := range strings.SplitSeq(p.read(t, "environ"), "\x00") {
		if name, value, _ := strings.Cut(variable, "="); !strings.HasPrefix(name, "SP_JOB_INSTANCE") {
			properties["$"+name] = value
		}
	}

	dir := fmt.Sprintf("/proc/%d/", p)
	links, _ := filepath.Glob(dir + "fd/*")
	for _, link := range append(links, dir+"cwd") {
		target, err := os.Readlink(link)
		if err != nil {
			t.Fatal(err)
		}
		if target != "/run/rig/gate" { // the command may still be opening it
			properties[strings.TrimPrefix(link, dir)], _, _ = strings.Cut(target, ":[") // cuts the number of a pipe
		}
	}
	return properties
}

func compareProperties(t *testing.T, job string, got, want map[string]string) {
	t.Helper()
	all := maps.Clone(got)
	maps.Copy(all, want)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		gotValue, isPresent := got[name]
		wantValue, isWanted := want[name]
		if gotValue != wantValue || isPresent != isWanted {
			t.Errorf("%s: %s is %q, but %q from a new wrapper", job, name, gotValue, wantValue)
		}
	}
}

// checkOOMScores checks that the wrapper is protected from the out-of-memory killer, and the command's score.
func checkOOMScores(t *testing.T, run *heldRun, want string) {
	t.Helper()
	if got := run.wrapper.read(t, "oom_score_adj"); got != "-900" {
		t.Errorf("%s: the wrapper's oom_score_adj is %s, want -900", run.id, got)
	}
	if got := run.command.read(t, "oom_score_adj"); got != want {
		t.Errorf("%s: the command's oom_score_adj is %s, want %s", run.id, got, want)
	}
}

func TestSuccessorOfOldWrapperGivesCommandsScoreZero(t *testing.T) {
	startNode(t, "")
	installWrapper(t, "/rig/old/sp_wrapper")
	wrapper := startWaitingWrapper(t)
	if got := wrapper.read(t, "oom_score_adj"); got != "-900" {
		t.Fatalf("the wrapper of %s has oom_score_adj %s, want -900", OldWrapperCommit, got)
	}

	for range 2 {
		wrapper = handOver(t, wrapper)

		run := hold(t, "hold")
		if run.wrapper != wrapper {
			t.Errorf("the job's wrapper is %d, want %d", run.wrapper, wrapper)
		}
		checkOOMScores(t, run, "0")
		run.finish(t)
	}
}

func TestJobRaisesHardLimit(t *testing.T) {
	const limits = "limits: {nofile: 9000, memlock: unlimited}"
	startNode(t, manualJob("as-root", holdCommand, limits)+manualJob("as-nobody", holdCommand, limits, "user: nobody"),
		"LimitNOFILE=1000:2000", "LimitMEMLOCK=1M")

	for _, job := range []string{"as-root", "as-nobody"} {
		run := hold(t, job)
		properties := readProperties(t, run.command)
		checkOOMScores(t, run, "0")
		run.finish(t)

		for name, want := range map[string]string{
			"Max open files":    "9000 9000",
			"Max locked memory": "unlimited unlimited",
		} {
			if properties[name] != want {
				t.Errorf("%s: %s is %q, want %q", job, name, properties[name], want)
			}
		}
	}
}
