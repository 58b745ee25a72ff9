package config

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/salt/saltstate"
	"github.com/syscollective/saltpeter/internal/text/script"
)

const (
	defaultRebootTimeout = 15 * time.Minute
	minRebootTimeout     = 5 * time.Second
	maxRebootTimeout     = 24 * time.Hour
	rebootHint           = "write reboot: {command: systemctl reboot}"
)

var rebootKeys = []string{"if", "command", "check", "timeout"}

// readReboot reads the "reboot" key. It must follow the keys about batches, overlap and the wrapper.
func (r jobReader) readReboot(settings *settingsWithJobDefaults) {
	f, ok := r.lookUpKey("reboot")
	if !ok {
		if f.key != nil {
			r.rejectOutdentedReboot(f)
		}
		return
	}
	// Earlier versions ignored the key, so only a value that is plainly meant for it may make the job invalid.
	hasKey := func(name string) bool {
		_, ok := f.val.field(name)
		return ok
	}
	if f.val.kind != kindMap || !slices.ContainsFunc(rebootKeys, hasKey) {
		warning := r.warnIgnored(f, rebootHint, "is ignored, because it names no command: no machine will reboot")
		if !f.val.isEmptyOrFalse() {
			r.markMisread(warning)
		}
		return
	}

	sub := r.nestedMapReader(f, rebootKeys)
	j := r.job
	j.Reboot = &model.Reboot{
		If:      sub.readRebootCommand("if", j.Env),
		Command: sub.readRebootCommand("command", j.Env),
		Check:   sub.readRebootCommand("check", j.Env),
		Timeout: sub.readDuration("timeout", defaultRebootTimeout, minRebootTimeout, maxRebootTimeout),
	}
	sub.rejectUnknownKeys("reboot", rebootKeys)
	sub.checkLostValues()
	r.rejectOutdentedReboot(f)
	if j.StopAfterFailures == (model.MachineLimit{}) {
		j.StopAfterFailures.Machines = 1
	}
	if success, ok := r.lookUpKey("success"); ok && j.MinSuccess != 0 {
		r.warnIgnored(success, "to continue despite failures, raise stop_after_failures",
			"is ignored with reboot, because it would hide machines that don't come back")
	}
	j.MinSuccess = 0

	worstCase := os.Expand(j.Function, func(string) string { return "True" }) // for test=$DRY
	words, _ := script.SplitWords(worstCase)                                  // an invalid function has its own error
	switch {
	case j.Reboot.Command == "":
		r.reportError(f, rebootHint, "has no command")
	case j.Batch.Size == 0:
		r.reportError(f, "add batch_size: 1, or a share such as 10%",
			"needs batch_size, or all machines go down at once")
	case len(words) > 0 && (saltstate.CallArgs(words).IsTest() || saltstate.CallArgs(words).IsMock()):
		r.reportError(f, "make the dry run a job of its own", "would really reboot the machines after a dry run")
	case !j.UseWrapper:
		r.reportError(f, "leave "+r.keyThatDisabledWrapper()+" out", "needs sp_wrapper on the machines")
	case j.AllowOverlap || j.OverlapScope != "" || j.OverlapAction == model.QueueReplace:
		r.reportError(f, "leave out overlap and allow_overlap, or write overlap: wait",
			"can't be combined with runs that overlap or replace each other: each would take a batch down")
	case settings.Launcher == model.LauncherLocal && rebootPattern.MatchString(j.Reboot.Command):
		r.warn(f, "", "reboots the node's own host, because launcher: local only simulates the machines")
	}
}

// rejectOutdentedReboot reports the keys of reboot that have lost their indentation, and so became keys of the job.
func (r jobReader) rejectOutdentedReboot(reboot yamlField) {
	for _, name := range []string{"if", "command", "check"} {
		f, isMisplaced := r.lookUpKey(name)
		if isMisplaced && name == "command" { // the job has such a key too
			followsEmptyKey := reboot.val.kind == kindNull && reboot.val.text == "" && f.key.line > reboot.key.line
			isMisplaced = followsEmptyKey && (f.firstVal != nil || rebootPattern.MatchString(f.val.text))
		}
		if isMisplaced {
			r.reportError(f, "indent it under reboot", "is a key of reboot, not of the job")
		}
	}
}

func (r *mapReader) readRebootCommand(key string, env map[string]string) string {
	command := strings.TrimSpace(r.readString(key, ""))
	switch f, ok := r.mapping.field(key); {
	case ok && f.val.isListOrMap(): // readString has reported it
	case ok && f.val.hasDroppedNegation():
		r.reportError(f, "put the whole value in quotes", droppedNegationText)
	case ok && command == "" && key != "command":
		r.reportError(f, "write a command, or leave it out", "is empty")
	case command != "":
		r.checkScript(f, script.Parse(f.val.text, env))
	}
	return command
}

// rebootPattern matches a command that plainly reboots its machine, and Salt's function for that.
var rebootPattern = regexp.MustCompile(`(?m)(^|[;&|({'"]|\b(then|else|do|sudo|exec|nohup)\s)\s*(/\S*/)?` +
	`(reboot|systemctl(\s+-\S+)*\s+(reboot|kexec)|shutdown\s[^;&|]*?(-r|--reboot)|(tel)?init\s+6)` +
	`(\s*($|[;&|)}'">#])|\s+([-+\d]|now))|\bsystem\.reboot\b`)

// warnIfCommandReboots warns of a batched job that reboots in its own command, which ends the machine's turn.
func (r jobReader) warnIfCommandReboots() {
	f, ok := r.lookUpKey("batch_size")
	if ok && r.job.Batch.Size > 0 && rebootPattern.MatchString(r.job.Command) {
		r.warn(f, "take the reboot out of the command, and "+rebootHint,
			"doesn't wait for the reboot in this job's command: the next batch can start while machines are down")
	}
}
