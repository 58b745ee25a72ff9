package config

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/script"
	"github.com/syscollective/saltpeter/internal/suggest"
	"github.com/syscollective/saltpeter/internal/units"
)

const (
	// defaultTimeout is the default job timeout. It is the same as in the Python Saltpeter.
	defaultTimeout = time.Hour
	// maxEncodedSize is the maximum size in bytes of an encoded job, and of the encoded settings. Each must fit into
	// one entry of the replicated log.
	maxEncodedSize = 192 << 10
	maxMachines    = 1_000_000
)

// targetTypes lists Salt's target types. The first is the default.
var targetTypes = []string{
	"glob", "pcre", "list", "grain", "grain_pcre", "pillar", "pillar_pcre", "nodegroup", "range", "compound", "ipcidr",
}

// jobKeys lists all valid keys of a job. It is used for "did you mean" suggestions.
var jobKeys = append([]string{
	"schedule", "every", "except", "after", "after_failure", "start_within", "uses", "parameters", "timezone",
	"day_match", "command", "function", "user", "cwd", "env", "secrets", "limits", "targets", "target_type",
	"number_of_targets", "batch_size", "stop_after_failures", "splay", "unreachable", "success", "retry", "timeout",
	"soft_timeout", "catch_up", "description",
	"hard_timeout", "kill_grace", "misfire_grace", "output_limit", "allow_overlap", "overlap", "lockfile",
	"wait_for_children", "use_wrapper", "start", "wrapper_path", "wrapper_loglevel", "wrapper_logdir",
	"saltpeter_server_host", "group", "utc", "notify", "notify_after", "finish_within", "heartbeat_url", "shell",
	"notify_output",
}, scheduleFields...)

// jobReader reads the keys of one job's mapping into job.
type jobReader struct {
	*mapReader
	job *saltpeter.Job
}

// readJob returns the complete definition of a job and adds any problems to rep. The job must not be used if there were
// errors.
func readJob(
	rep *problemReport, f yamlField, settings *settingsWithJobDefaults, schedules *scheduleCompiler,
) *saltpeter.Job {
	pos := f.key.pos()
	if rep.rejectOversized(f, "the job is too large", oversizedJobHint(f)) {
		return &saltpeter.Job{Name: f.name, Group: defaultGroup(pos.src.name)}
	}
	r := jobReader{newMapReader(rep, f.val, f.name), &saltpeter.Job{
		Name:    f.name,
		Group:   defaultGroup(pos.src.name),
		Source:  fmt.Sprintf("%s:%d", pos.src.name, pos.line),
		Written: f.val.toJSON(),
	}}
	rep.detectLegacyConfig(f.val)
	r.readDescription()
	r.readDependencies()
	r.job.Schedule = readSchedule(r.mapReader, schedules)
	r.readShell()
	r.readCommand()
	r.readTargets()
	r.checkLocalLauncherTargets(settings)
	r.readRunLimits(settings)
	r.noteLegacyEnvVariables()
	thresholds := r.readSuccessThresholds(settings.runSuccessThresholds)
	r.job.Unreachable = thresholds.unreachable
	r.job.Success = thresholds.success
	r.readStopAfterFailures()
	r.readRetry()
	r.readOverlapOptions()
	r.readUsedResources(settings)
	r.readParameters()
	r.readLaunchOptions(settings)
	r.readSplay()
	r.readCatchUp()
	r.warnIfDelayPastStartDeadline()
	r.warnRiskyOverlapReplace()
	r.readUTCAndGroupKeys()
	r.readNotifyOptions(settings)
	r.readNotifyOutput(settings)
	r.readMonitoringOptions()
	r.forEachUnknownKey(r.warnUnknownKey)
	r.warnEmptyKeys()
	r.checkEncodedSize(f)
	return r.job
}

// defaultGroup returns the default group of the jobs in a file, which is the file name without its extension.
func defaultGroup(file string) string { return strings.TrimSuffix(file, ".yaml") }

// readCommand reads the job's command or function, and the environment in which it runs.
func (r jobReader) readCommand() {
	if r.callsSaltFunction() {
		r.readFunction()
	} else {
		r.readShellCommand()
	}
	r.job.Cwd = r.readString("cwd", "")
	if f, ok := r.lookUpKey("cwd"); ok && r.job.Cwd != "" && !r.isAbsolutePath(r.job.Cwd) {
		r.warn(f, "write an absolute path, or leave it out for the user's home",
			"is not an absolute path: the command would not start")
	}
	r.readEnv()
	r.readSecrets()
	r.readProcessLimits()
	if r.job.Function != "" {
		r.warnIfFunctionExposesSecret()
	}
}

func (r jobReader) readShellCommand() {
	r.job.Command = r.readCommandText()
	if f, ok := r.lookUpKey("command"); !ok || (f.val.kind == kindString && strings.TrimSpace(f.val.text) == "") {
		r.reportMissingKey("command", "write command: 'what to run', or function: state.apply")
	}
	if f, ok := r.lookUpKey("command"); ok {
		r.checkShellCommand(f)
		r.warnIfSaltCallIsQueued(f)
	}
	r.job.User = r.readString("user", "")
}

// readCommandText returns the job's command as written. It removes curly quotes or invisible characters around the
// whole command, and warns about them.
func (r jobReader) readCommandText() string {
	f, ok := r.lookUpKey("command")
	if !ok || f.val.src.asciiOnly || f.val.kind != kindString || f.val.quoted ||
		trimUnicodeSpacesOrQuotes(f.val.text) != f.val.text {
		return r.readString("command", "")
	}
	return f.val.text
}

// htmlEntityPattern matches the HTML entities for shell characters, which appear in commands pasted from web pages.
var htmlEntityPattern = regexp.MustCompile(`&(?:amp|lt|gt|quot|apos|nbsp|#39|#34);`)

// checkShellCommand reports likely mistakes in the command, such as a pipeline that hides a failure or characters
// pasted from a web page.
func (r jobReader) checkShellCommand(f yamlField) {
	if r.job.Shell != "" { // the checks below assume /bin/sh
		r.checkWindowsCommand(f)
		return
	}
	if change := r.describeLegacyEscapingBug(r.job.Command); change != "" {
		r.noteLegacyDifference(f, "check that it does what you mean", "is run as it is written (%s)", change)
	}
	if failure, hidden := script.FindHiddenFailure(r.job.Command); hidden {
		r.warnPreexistingIssuef(f.pos(), r.keyPath(f.name), "run the pipe with "+failure.SuggestedCommand(),
			"the run succeeds even if %s fails: only the exit code of the pipe's last command counts", failure.Program)
	}
	if found := htmlEntityPattern.FindString(r.job.Command); found != "" {
		r.warn(f, "write the character itself", "contains %s, which is an HTML entity", found)
	}
	if f.val.src.asciiOnly || f.val.kind != kindString {
		return
	}
	if offset, found := findUnquotedLookalikeChar(r.job.Command); offset >= 0 {
		r.warnf(f.posAtOffset(offset), r.keyPath(f.name), "retype it",
			"contains %s, which the shell treats as an ordinary character", found.description)
	}
}

// reportMissingKey reports an error for a required key that is empty or absent. The error points at the empty key, or
// at a synonym that the user wrote instead, or else at the job.
func (r jobReader) reportMissingKey(key, hint string) {
	if f, ok := r.mapping.field(key); ok {
		r.reportError(f, hint, "is empty")
		return
	}
	if f, ok := findKeySynonym(r.mapping, key); ok {
		r.used[f.name] = true
		r.errorf(f.key.pos(), r.keyPath(f.name), "write "+key+": instead", "%s is missing: %s is not a key of a job",
			key, f.name)
		return
	}
	r.errorf(r.mapping.pos(), r.path, hint, "%s is missing", key)
}

// readBatchSize reads batch_size, which is a number of machines or a percentage such as "10%".
func (r jobReader) readBatchSize() {
	f, ok := r.lookUpKey("batch_size")
	if !ok {
		return
	}
	percent, isPercent := strings.CutSuffix(strings.TrimSpace(f.val.text), "%")
	if f.val.kind != kindString || !isPercent {
		r.job.Batch.Size = r.readInt("batch_size", 0, 0, maxMachines)
		return
	}
	n, ok := (&yamlValue{yamlScalar: yamlScalar{kind: kindString}, text: strings.TrimSpace(percent)}).asInt()
	if !ok || n < 1 || n > 100 {
		r.reportError(f, "allowed: 1% to 100%, or a number of machines", "is %s", f.val.describe())
		return
	}
	r.job.Batch = saltpeter.Batch{Size: int(n), Percent: true}
}

func (r jobReader) readRunLimits(s *settingsWithJobDefaults) {
	j := r.job
	j.Timeout = r.readTimeout()
	j.SoftTimeout = r.readDuration("soft_timeout", 0, 0, units.MaxDuration)
	if f, ok := r.lookUpKey("soft_timeout"); ok && j.Timeout > 0 && j.SoftTimeout >= j.Timeout {
		r.warn(f, "make it shorter than the timeout", "is never reached: the timeout is %s",
			units.FormatDuration(j.Timeout))
	}
	j.KillGrace = r.readDuration("kill_grace", s.KillGrace, 0, maxKillGrace)
	j.MisfireGrace = r.readDuration("misfire_grace", s.MisfireGrace, 0, maxMisfireGrace)
	j.OutputLimit = r.readSize("output_limit", s.OutputLimit, minOutputLimit, maxOutputLimit)
	j.WaitForChildren = r.readBool("wait_for_children", true)
}

// readTimeout returns the job's timeout from the key "timeout", falling back to "hard_timeout".
func (r jobReader) readTimeout() time.Duration {
	hardTimeout := r.readDuration("hard_timeout", defaultTimeout, 0, units.MaxDuration)
	f, hasHardTimeout := r.lookUpKey("hard_timeout")
	if timeoutField, ok := r.lookUpKey("timeout"); ok {
		if hasHardTimeout {
			r.warn(f, "leave one of them out", "hard_timeout has no effect when timeout is set")
		}
		timeout := r.readDuration("timeout", defaultTimeout, 0, units.MaxDuration)
		if timeout == 0 && !r.wrapperDisabled() && !r.callsSaltFunction() && hasLegacyKeys(r.mapping) {
			r.noteLegacyDifference(timeoutField, "",
				"lets the command run without limit (the Python program ended it at once)")
		}
		return timeout
	}
	if hasHardTimeout {
		effect := fmt.Sprintf("will kill after %s", units.FormatDuration(hardTimeout))
		if hardTimeout == 0 {
			effect = "lets the command run without limit"
		}
		r.warn(f, fmt.Sprintf("write timeout: %s to confirm", f.val.text),
			"hard_timeout: %s %s (the Python program of 2025-12 ignored it and killed after 3600 s)",
			f.val.text, effect)
	}
	return hardTimeout
}

// readOverlapOptions reads the keys "lockfile", "overlap", "start_within" and "allow_overlap". To take effect,
// "allow_overlap" must be set to the exact text of saltpeter.AllowOverlapPhrase.
func (r jobReader) readOverlapOptions() {
	r.job.Lockfile = r.readString("lockfile", "")
	if f, ok := r.lookUpKey("lockfile"); ok && r.job.Lockfile != "" && !strings.HasPrefix(r.job.Lockfile, "/") {
		r.warn(f, "write an absolute path, or leave it out",
			"is relative: it depends on the directory in which the wrapper happens to run")
	}
	mode := r.readChoice("overlap", "job", saltpeter.OverlapMachine, saltpeter.QueueWait, saltpeter.QueueReplace)
	switch mode {
	case saltpeter.OverlapMachine:
		r.job.Overlap = mode
	case saltpeter.QueueWait, saltpeter.QueueReplace:
		r.job.Queue = mode
	}
	r.job.StartWithin = r.readDuration("start_within", 0, time.Second, units.MaxDuration)
	f, ok := r.lookUpKey("allow_overlap")
	if !ok {
		return
	}
	text := f.val.text
	r.job.AllowOverlap = f.val.kind == kindString && text == saltpeter.AllowOverlapPhrase
	isFalse := f.val.kind == kindBool && !f.val.boolVal
	meansOff := isFalse || text == "0" || text == ""
	if !r.job.AllowOverlap && !meansOff {
		r.warn(f, fmt.Sprintf("write allow_overlap: '%s'", saltpeter.AllowOverlapPhrase),
			"overlap stays off: the value must match the required sentence exactly")
	}
	if r.job.AllowOverlap && r.job.Queue != "" {
		r.reportError(f, "leave one of them out", "can't be combined with overlap: %s", r.job.Queue)
	}
}

// readLaunchOptions reads the keys that control how the command is started on a machine, such as use_wrapper and
// wrapper_path.
func (r jobReader) readLaunchOptions(s *settingsWithJobDefaults) {
	j := r.job
	j.UseWrapper = r.readUseWrapper()
	j.Start = r.readChoice("start", saltpeter.StartClaim, saltpeter.StartDirect)
	f, ok := r.lookUpKey("start")
	if j.UseWrapper && j.Start == saltpeter.StartDirect {
		r.reportError(f, "remove start to use sp_wrapper, or write use_wrapper: false to use Salt alone",
			"start: direct needs the Python program's wrapper, whose protocol this version does not speak")
	}
	if !j.UseWrapper {
		if ok && j.Start == saltpeter.StartClaim {
			r.reportError(f, "leave "+r.keyThatDisabledWrapper()+" out, or write start: direct",
				"start: claim needs the wrapper")
		}
		j.Start = saltpeter.StartDirect
		for _, name := range []string{"secrets", "limits"} {
			if f, ok := r.lookUpKey(name); ok {
				r.reportError(f, "leave "+r.keyThatDisabledWrapper()+" out", "needs sp_wrapper on the machines")
			}
		}
		r.warnIfEnvIsNotPassed()
	}
	j.WrapperPath = r.readWrapperPath("wrapper_path", cmp.Or(s.wrapperPath, defaultWrapperPath))
	j.WrapperLogLevel = r.readString("wrapper_loglevel", s.wrapperLogLevel)
	j.WrapperLogDir = r.readString("wrapper_logdir", s.wrapperLogDir)
	j.ServerHost = r.readServerHost("saltpeter_server_host", s.serverHost)
}

// readWrapperPath returns the configured path of sp_wrapper, the program that runs commands on machines. For a path
// that ends in .py, it warns and returns fallback. The old Python wrapper can't be used, because it starts commands
// without the cluster's permission.
func (r *mapReader) readWrapperPath(key, fallback string) string {
	path := r.readString(key, fallback)
	if f, ok := r.lookUpKey(key); ok && strings.HasSuffix(path, ".py") {
		r.warn(f, "leave it out",
			"is the Python program's wrapper, which does not work with this version: %s is used instead",
			cmp.Or(fallback, defaultWrapperPath))
		return fallback
	}
	return path
}

// readUTCAndGroupKeys reads a job's "group" key, and warns that its "utc" key has no effect. The Python Saltpeter
// ignored both keys.
func (r jobReader) readUTCAndGroupKeys() {
	if f, ok := r.lookUpKey("utc"); ok {
		r.warn(f, "leave it out; write timezone: Europe/Bucharest for local time",
			"has no effect: schedules are in UTC, as they always were")
	}
	f, ok := r.lookUpKey("group")
	if !ok {
		return
	}
	if name := f.val.text; saltpeter.CheckJobName(name) == nil {
		r.job.Group = name
		if name == defaultGroup(r.mapping.src.name) {
			return
		}
		r.warn(f, "", "the group is %s (the Python program always took the file's name, %s)",
			name, defaultGroup(r.mapping.src.name))
	} else {
		r.warn(f, "write a name, or leave it out",
			"is not a valid group name: the group is %s, the file's name, as in the Python program", r.job.Group)
	}
}

func (r jobReader) warnUnknownKey(f yamlField) {
	hint := "it is kept and shown, and does nothing"
	if triesToDisableJob(f) {
		r.warnf(f.key.pos(), r.keyPath(f.name), "write schedule: never, or pause it: spctl pause",
			"%s does nothing: the job still runs", f.name)
		return
	}
	key := canonicalKey(f.name)
	switch {
	case nextJobKeySynonyms[key] != "" && f.val.kind == kindString:
		r.warnf(f.key.pos(), r.keyPath(f.name),
			fmt.Sprintf("write in %s: %s: %s", replaceUnprintable(f.val.text), nextJobKeySynonyms[key], r.path),
			"%s does nothing: the later job must name the earlier one", f.name)
		return
	case slices.Contains(argumentKeys, key):
		hint = "write the arguments into command; " + hint
	}
	intended := keySynonyms[canonicalKey(f.name)]
	if intended != "" {
		hint = "write " + intended + "? " + hint
	} else if nearest := suggest.Nearest(f.name, jobKeys); len(nearest) > 0 {
		hint = suggest.DidYouMean(f.name, jobKeys) + " " + hint
		intended = nearest[0]
	}
	message := f.name + " is not a key of a job"
	if _, isSet := r.mapping.field(intended); !isSet && missingKeyEffects[intended] != "" {
		message += ": " + missingKeyEffects[intended]
	}
	r.warnf(f.key.pos(), r.keyPath(f.name), hint, "%s", message)
}

// checkEncodedSize rejects a job that does not fit into one entry of the replicated log.
func (r jobReader) checkEncodedSize(f yamlField) {
	// To save time, skip encoding a job that is clearly small enough. At worst, each string is stored twice (in its own
	// field and in Job.Written), and JSON escaping turns each byte into six.
	if 6*(2*len(r.job.Written)+len(r.job.Schedule.Except)) < maxEncodedSize/2 {
		return
	}
	encoded, err := r.job.Encode()
	if err != nil {
		r.errorf(f.key.pos(), r.path, "", "%v", err)
		return
	}
	if len(encoded) > maxEncodedSize && r.job.Description != "" {
		// The job may fit without this second copy of the text. See readDescription for why that matters.
		description, _ := r.lookUpKey("description")
		r.warn(description, "shorten the job's longest keys", "is ignored, because the job is too large")
		r.job.Description = ""
		r.checkEncodedSize(f)
		return
	}
	if len(encoded) > maxEncodedSize {
		largest, _ := largestField(r.mapping, map[string]int{"except": len(r.job.Schedule.Except)})
		r.errorf(f.key.pos(), r.path, hintForLargestJobKey(largest.name),
			"the job is too large: %d bytes (at most %d); its largest key is %s",
			len(encoded), maxEncodedSize, largest.name)
	}
}
