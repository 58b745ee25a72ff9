package config

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

const batchedReboot = "batch_size: 1\nreboot: {command: c}\n"

func TestRebootDefaults(t *testing.T) {
	job := mustFindJob(t, loadYAML(jobYAML(batchedReboot)), "j")

	if *job.Reboot != (model.Reboot{Command: "c", Timeout: 15 * time.Minute}) || job.StopAfterFailures.Machines != 1 {
		t.Errorf("reboot = %+v and stop_after_failures = %s, want 15 minutes and 1", job.Reboot, job.StopAfterFailures)
	}
}

func TestRebootProblems(t *testing.T) {
	for keys, want := range map[string]string{
		batchedReboot + "overlap: wait":      "",
		"reboot: true":                       "warning: is ignored",
		"reboot: {owner: ops}":               "warning: is ignored",
		"reboot: {command: c}":               "error: needs batch_size",
		"batch_size: 1\nreboot: {check: c}":  "error: has no command",
		batchedReboot + "use_wrapper: false": "error: needs sp_wrapper",
		batchedReboot + "overlap: machine":   "error: can't be combined",
		batchedReboot + "overlap: replace":   "error: can't be combined",
	} {
		got := problemsAtPath(loadYAML(jobYAML(keys)), "j.reboot")

		if !strings.HasPrefix(got, want) || (want == "") != (got == "") {
			t.Errorf("%q: problems = %q, want %q", keys, got, want)
		}
	}
}

func TestBatchedJobThatRebootsInItsCommandGetsWarning(t *testing.T) {
	for command, wantWarning := range map[string]bool{
		"reboot":                                    true,
		"apt-get -y upgrade && /sbin/reboot -f":     true,
		"update\nsudo systemctl --no-wall reboot\n": true,
		"if needed; then shutdown -r +1; fi":        true,
		"(sleep 5; init 6) &":                       true,
		"salt-call system.reboot 1":                 true,
		"test -e /run/reboot-required":              false,
		"last reboot | head":                        false,
		"echo 'reboot is needed'":                   false,
		"reboot-notifier; shutdown -c":              false,
	} {
		r := loadYAML("j: {schedule: never, targets: '*', batch_size: 1, command: " + strconv.Quote(command) + "}")

		if got := problemsAtPath(r, "j.batch_size"); strings.Contains(got, "doesn't wait") != wantWarning {
			t.Errorf("%q: problems = %q, want a warning: %t", command, got, wantWarning)
		}
	}
}

func TestTypoThatWouldRebootWronglyIsAnError(t *testing.T) {
	for rest, wantErrorAt := range map[string]string{
		"  if: ! needed":   "j.reboot.if",
		"  if: ''":         "j.reboot.if",
		"  if:":            "j.reboot.if",
		"if: needed":       "j.if",
		"  if: '! needed'": "",
	} {
		r := loadYAML(jobYAML("batch_size: 1\nreboot:\n  command: c\n" + rest))

		for _, path := range []string{"j.reboot.if", "j.if"} {
			if got := problemsAtPath(r, path); strings.HasPrefix(got, "error") != (path == wantErrorAt) {
				t.Errorf("%q: problems at %s = %q, want an error only at %q", rest, path, got, wantErrorAt)
			}
		}
	}
}

func TestSuccessThresholdDoesNotApplyToReboots(t *testing.T) {
	own := loadYAML(jobYAML(batchedReboot + "success: 90%"))
	inherited := loadYAML("saltpeter_config: {success: 90%}\n" + jobYAML(batchedReboot))

	if a, b := mustFindJob(t, own, "j").MinSuccess, mustFindJob(t, inherited, "j").MinSuccess; a != 0 || b != 0 {
		t.Errorf("success = %s from the job and %s from the settings, want none", a, b)
	}
	if got := problemsAtPath(own, "j.success"); !strings.HasPrefix(got, "warning: is ignored") {
		t.Errorf("problems = %q, want a warning", got)
	}
}

func TestDryRunCannotReboot(t *testing.T) {
	for function, isRefused := range map[string]bool{
		"state.apply a test=True": true, "state.test": true, "state.apply a test=$SP_DRY": true,
		"state.apply a mock=True": true, "state.apply a test=False": false, "pkg.upgrade": false,
	} {
		r := loadYAML("j: {schedule: never, targets: '*', batch_size: 1, reboot: {command: c}, function: " +
			function + "}")

		if got := problemsAtPath(r, "j.reboot"); strings.HasPrefix(got, "error") != isRefused {
			t.Errorf("%s: problems = %q, want an error: %t", function, got, isRefused)
		}
	}
}

func TestOutdentedRebootIsAnError(t *testing.T) {
	for keys, wantErrorAt := range map[string]string{
		"command: patch\nreboot:\ncommand: go down":                          "j.command",
		"<<: {command: patch}\nreboot:\ncommand: reboot":                     "j.command",
		"command: patch\nreboot:\ncheck: healthy":                            "j.check",
		"<<: {command: patch, reboot: {command: c}}\nreboot:\ncommand: look": "",
		"command: reboot\nreboot:":                                           "",
	} {
		r := loadYAML("j:\n  schedule: never\n  targets: a\n  " + strings.ReplaceAll(keys, "\n", "\n  "))

		for _, path := range []string{"j.command", "j.check"} {
			if got := problemsAtPath(r, path); strings.Contains(got, "error") != (path == wantErrorAt) {
				t.Errorf("%q: problems at %s = %q, want an error only at %q", keys, path, got, wantErrorAt)
			}
		}
	}
}

func TestCheckThatCannotFailGetsWarning(t *testing.T) {
	r := loadYAML(jobYAML("batch_size: 1\nreboot: {command: c, check: curl -f localhost | grep up | tee log}"))

	if got := problemsAtPath(r, "j.reboot.check"); !strings.Contains(got, "even if curl fails") {
		t.Errorf("problems = %q, want a warning about the pipe", got)
	}
}
