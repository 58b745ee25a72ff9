//go:build system

package salt

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
)

// pwshQuotingScript contains the characters that sh, cmd, Jinja or Salt's word splitting could alter.
const (
	pwshQuotingScript = `$word = 'it''s'
"$word ""quoted"" é😀"
'\\files\ops\ %PATH% $HOME & | > {{ 1 }} {% x %}' # a comment`
	pwshQuotingOutput = `it's "quoted" é😀` + "\n" + `\\files\ops\ %PATH% $HOME & | > {{ 1 }} {% x %}`
)

func TestPwshOnLinuxMinion(t *testing.T) {
	t.Parallel()
	pwsh := findPwsh(t)
	env := newTestEnv(t, []*rig.Job{{Name: rig.JobManual, Targets: "m1", Machines: 1}}, func(o *saltrig.Options) {
		o.Masters, o.Minions, o.IDs = 1, 2, o.IDs[:2]
	})
	for _, minion := range env.salt.Minions {
		env.must(minion.AddProgram("pwsh", pwsh))
	}
	env.checkPwshResults()
	env.checkPwshUnmatched()
	env.checkPwshTimeoutAndKill()
	env.must(env.cluster.StopAll())
}

// findPwsh returns the path of PowerShell, from PATH or from the directory in which .ci/needs installs it.
func findPwsh(t *testing.T) string {
	t.Helper()
	cache, _ := os.UserCacheDir() // without one, the second lookup fails
	for _, name := range []string{"pwsh", filepath.Join(cache, "saltpeter/powershell/bin/pwsh")} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	t.Fatal("pwsh is missing: run INSTALL_MISSING=1 .ci/needs powershell")
	return ""
}

func pwshJob(command string) map[string]any {
	return map[string]any{"shell": "pwsh", "command": command, "targets": "m1", "cwd": "/usr"}
}

// checkPwshResults checks the exit codes and output of commands that end by themselves.
func (e *testEnv) checkPwshResults() {
	cases := map[string]struct {
		command    string
		wantCode   int
		wantOutput string // a part of the output
	}{
		"quoting":     {pwshQuotingScript, 0, pwshQuotingOutput},
		"environment": {`"$env:SP_JOB_NAME in $PWD"`, 0, "environment in /usr"},
		"streams":     {"[Console]::Out.Write(\"out`r`n\"); [Console]::Error.Write('err'); exit 3", 3, "out\r\nerr"},
		"exception":   {"throw 'no disk'", 1, "no disk"},
		"program":     {"sh -c 'exit 7'", 1, ""},
		"passed-on":   {"$ErrorActionPreference = 'Stop'; sh -c 'exit 7'; exit $LASTEXITCODE", 7, ""},
		"no-script":   {"$ErrorActionPreference = 'Stop'; ./none.ps1; exit $LASTEXITCODE", 1, "none.ps1"},
	}
	jobs := make(map[string]map[string]any)
	for name, c := range cases {
		jobs[name] = pwshJob(c.command)
	}
	e.writeJobs("results", jobs)
	for name, c := range cases {
		run := e.startRun(name)
		target := e.waitForState(run, "m1", "ok", "failed")
		output := e.readOutput(run, "m1")
		if *target.Code != c.wantCode || !strings.Contains(output, c.wantOutput) || strings.Contains(output, "CLIXML") {
			e.t.Errorf("%s: code %d and output %q, want %d and %q as plain text",
				name, *target.Code, output, c.wantCode, c.wantOutput)
		}
	}
}

// checkPwshUnmatched runs a job for m2's grains while the master has wrongly cached them for m1 too.
func (e *testEnv) checkPwshUnmatched() {
	e.must(e.salt.Masters[0].CopyCachedData("m2", "m1"))
	job := pwshJob(pwshQuotingScript)
	job["targets"] = "role:db"
	job["target_type"] = "grain"
	e.writeJobs("grain", map[string]map[string]any{"grain": job})
	run := e.startRun("grain")
	if target := e.waitForState(run, "m1", "ok", "failed", "unmatched"); target.State != "unmatched" {
		e.t.Errorf("m1 = %+v, want unmatched", target)
	}
	e.waitForState(run, "m2", "ok", "failed")
	if output := e.readOutput(run, "m2"); output != pwshQuotingOutput {
		e.t.Errorf("output of m2 = %q, want %q", output, pwshQuotingOutput)
	}
}

// checkPwshTimeoutAndKill checks that a timeout and a kill end PowerShell itself, rather than a shell around it.
func (e *testEnv) checkPwshTimeoutAndKill() {
	command := fmt.Sprintf(`$PID > "%s/$env:SP_JOB_NAME.pid"; Start-Sleep 600`, e.cluster.Dir)
	limited := pwshJob(command)
	limited["timeout"] = 15
	e.writeJobs("sleepers", map[string]map[string]any{"limited": limited, "endless": pwshJob(command)})
	limitedRun, endlessRun := e.startRun("limited"), e.startRun("endless")
	pids := []int{e.waitForPIDFile("limited.pid"), e.waitForPIDFile("endless.pid")}
	e.must(e.operator.Kill(e.ctx, endlessRun))
	e.assertRunResult(limitedRun, "failed", 1, func(target rig.Target) bool {
		ranToTimeout := target.Ended.Sub(target.Started) >= 15*time.Second
		return target.State == "timeout" && *target.Code == 124 && !target.Presumed && ranToTimeout
	})
	e.assertRunResult(endlessRun, "killed", 1, func(target rig.Target) bool { return target.State == "killed" })
	for _, pid := range pids {
		// A zombie has no executable.
		if program, err := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid)); err == nil {
			e.t.Errorf("process %d (%s) is still running, want it ended", pid, program)
		}
	}
}

// waitForPIDFile returns the process ID that a command writes to the named file in the cluster's directory.
func (e *testEnv) waitForPIDFile(name string) (pid int) {
	e.t.Helper()
	e.must(rig.Await(e.ctx, name+" to be written", func() error {
		text, err := os.ReadFile(filepath.Join(e.cluster.Dir, name))
		if err != nil {
			return err
		}
		pid, err = strconv.Atoi(strings.TrimSpace(string(text)))
		return err
	}))
	return pid
}

func (e *testEnv) readOutput(run, machine string) string {
	e.t.Helper()
	output, err := e.cluster.Output(e.ctx, run, machine)
	e.must(err)
	return string(output)
}
