package config

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

const (
	// defaultTimeout is the timeout of a job that doesn't set one. The Python Saltpeter had the same default.
	defaultTimeout = time.Hour
	// maxEncodedSize is the maximum size in bytes of an encoded job, and of the encoded settings. Each must fit into
	// one entry of the Raft log.
	maxEncodedSize = 192 << 10
	// maxMachines is the largest number of machines that a key such as "batch_size" accepts.
	maxMachines = 1_000_000
)

// targetTypes lists the valid values of "target_type", which tells Salt how to match machines. The first is the
// default.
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
	"notify_output", "reboot",
}, scheduleFields...)

// jobReader fills in a Job from the keys of its YAML mapping. It uses these methods of mapReader:
//   - readInt, readDuration and readSize take a key, a default, a minimum and a maximum.
//   - readChoice takes a key and the valid values. The first value is the default.
//   - lookUpKey finds a key that has a value, and marks the key as known.
//   - warn and reportError take a field, a hint on how to fix the problem, and then the message.
type jobReader struct {
	*mapReader
	job *model.Job
}

// readJob converts the top-level YAML entry f to a job, and adds any problems to rep. The job must not be used if there
// were errors.
func readJob(
	rep *diagnosticReport, f yamlField, settings *settingsWithJobDefaults, schedules *scheduleCompiler,
) *model.Job {
	pos := f.key.pos()
	if rep.rejectOversized(f, "the job is too large", oversizedJobHint(f)) {
		return &model.Job{Name: f.name, Group: defaultGroup(pos.src.name)}
	}

	job := &model.Job{
		Name:      f.name,
		Group:     defaultGroup(pos.src.name),
		Source:    fmt.Sprintf("%s:%d", pos.src.name, pos.line),
		AsWritten: f.val.toJSON(),
	}
	r := jobReader{mapReader: newMapReader(rep, f.val, f.name), job: job}
	r.owner = &textOwner{f.name, &job.AsWritten, len(missingKeys(f.val, requiredScheduleFields...)) == 0}
	rep.detectLegacyConfig(f.val)

	// Read the job's schedule, command and targets. Keep the steps in order: later ones use what earlier ones read.
	r.readDescription()
	r.readDependencies()
	r.job.Schedule = readSchedule(r.mapReader, schedules)
	r.readShell()
	r.readCommand()
	r.readTargets()
	r.checkLocalLauncherTargets(settings)
	r.readRunLimits(settings)
	r.noteLegacyEnvVariables()

	// Read what counts as a failure, and what happens after one.
	thresholds := r.readSuccessThresholds(settings.runSuccessThresholds)
	r.job.MaxUnreachable = thresholds.unreachable
	r.job.MinSuccess = thresholds.success
	r.readStopAfterFailures()
	r.readRetry()

	// Read how a run starts.
	r.readOverlapOptions()
	r.readUsedResources(settings)
	r.readParameters()
	r.warnAboutFunctionVariables()
	r.readLaunchOptions(settings)
	r.readReboot(settings)
	r.warnIfCommandReboots()
	r.readSplay()
	r.readOrIgnore(jobReader.readCatchUp)
	r.warnIfDelayPastStartDeadline()
	r.warnRiskyOverlapReplace()

	// Read how the job is grouped and monitored.
	r.warnIfUTCKeyIsSet()
	r.readGroup()
	r.readNotifyOptions(settings)
	r.readNotifyOutput(settings)
	r.readDeadlineAndHeartbeatURL()

	// Any key that no step has looked up is unknown.
	r.forEachUnknownKey(r.warnUnknownKey)
	r.checkLostValues()
	r.suspectLostName()
	// Other tools hide such entries, but the Python program and earlier versions ran them.
	if strings.HasPrefix(f.name, ".") {
		r.markMisread(r.warnf(pos, f.name,
			"for a template, move its schedule or targets into the jobs; otherwise rename it",
			"is a job and runs: a leading dot doesn't make it a template"))
	}
	r.checkEncodedSize(f)
	return r.job
}

// readOrIgnore calls read for a key that earlier versions ignored, so that existing files may have anything in it. If
// read reports errors, they become warnings, and the job stays as it was. read may only assign the job's fields.
func (r jobReader) readOrIgnore(read func(jobReader)) {
	jobBefore := *r.job
	trial := *r.mapReader
	trial.diagnosticReport = new(diagnosticReport)
	read(jobReader{&trial, r.job})
	r.used = trial.used
	r.suspects = append(r.suspects, trial.suspects...)

	if trial.errorCount > 0 {
		*r.job = jobBefore
	}
	for _, p := range trial.problems {
		if p.Level == LevelError {
			p.Level = LevelWarning
			p.HasNoEffect = true
			p.Message += "; the key is ignored"
			r.markMisread(p)
		}
		r.addDiagnostic(p)
	}
}

// defaultGroup returns the default group of the jobs in a file, which is the file name without its extension.
func defaultGroup(file string) string { return strings.TrimSuffix(file, ".yaml") }

// reportMissingKey reports an error for a required key that is empty or absent.
func (r jobReader) reportMissingKey(key, hint string) {
	if f, ok := r.mapping.field(key); ok {
		r.reportError(f, hint, "is empty")
		return
	}

	// The user may have written a synonym, such as "cmd" for "command".
	if f, ok := findKeySynonym(r.mapping, key); ok {
		r.used = append(r.used, f.name) // don't report it again as an unknown key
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

	// Parse the text before the "%" by the same rules as a quoted YAML integer.
	number := &yamlValue{kind: kindString, text: strings.TrimSpace(percent)}
	n, ok := number.asInt()
	if !ok || n < 1 || n > 100 {
		r.reportError(f, "allowed: 1% to 100%, or a number of machines", "is %s", f.val.describe())
		return
	}
	r.job.Batch = model.Batch{Size: int(n), Percent: true}
}

// readRunLimits reads the keys that limit a run's time and output. Some take their defaults from the settings s.
func (r jobReader) readRunLimits(s *settingsWithJobDefaults) {
	j := r.job
	j.Timeout = r.readTimeout()
	j.SoftTimeout = r.readDuration("soft_timeout", 0, 0, units.MaxDuration)
	if f, ok := r.lookUpKey("soft_timeout"); ok && j.Timeout > 0 && j.SoftTimeout >= j.Timeout {
		r.warnIgnored(f, "make it shorter than the timeout", "is never reached: the timeout is %s",
			units.FormatDuration(j.Timeout))
	}

	j.KillGrace = r.readDuration("kill_grace", s.KillGrace, 0, maxKillGrace)
	j.MisfireGrace = r.readDuration("misfire_grace", s.MisfireGrace, 0, maxMisfireGrace)
	j.OutputLimit = r.readSize("output_limit", s.OutputLimit, minOutputLimit, maxOutputLimit)
	j.WaitForChildren = r.readBool("wait_for_children", true)
}

// readTimeout returns the job's timeout from the key "timeout", or else from "hard_timeout". Zero means no limit.
func (r jobReader) readTimeout() time.Duration {
	hardTimeout := r.readDuration("hard_timeout", defaultTimeout, 0, units.MaxDuration)
	hardTimeoutField, hasHardTimeout := r.lookUpKey("hard_timeout")
	timeoutField, hasTimeout := r.lookUpKey("timeout")
	if !hasTimeout {
		if hasHardTimeout {
			r.warnHardTimeoutApplies(hardTimeoutField, hardTimeout)
		}
		return hardTimeout
	}

	if hasHardTimeout {
		r.warnIgnored(hardTimeoutField, "leave one of them out", "hard_timeout has no effect when timeout is set")
	}
	timeout := r.readDuration("timeout", defaultTimeout, 0, units.MaxDuration)

	// Zero had another meaning for the Python wrapper. Say so if the job looks as if it was written for that wrapper.
	if timeout == 0 && !r.wrapperDisabled() && !r.callsSaltFunction() && hasLegacyKeys(r.mapping) {
		r.noteLegacyDifference(timeoutField, "",
			"lets the command run without limit (the Python program ended it at once)")
	}
	return timeout
}

// warnHardTimeoutApplies warns that the "hard_timeout" key, which the Python Saltpeter ignored, now takes effect.
func (r jobReader) warnHardTimeoutApplies(f yamlField, hardTimeout time.Duration) {
	effect := fmt.Sprintf("will kill after %s", units.FormatDuration(hardTimeout))
	if hardTimeout == 0 {
		effect = "lets the command run without limit"
	}
	r.warn(f, fmt.Sprintf("write timeout: %s to confirm", f.val.text),
		"hard_timeout: %s %s (the Python program of 2025-12 ignored it and killed after 3600 s)", f.val.text, effect)
}

// readOverlapOptions reads the keys that decide what happens if a job is due while its previous run is still active.
func (r jobReader) readOverlapOptions() {
	r.job.Lockfile = r.readString("lockfile", "")
	if f, ok := r.lookUpKey("lockfile"); ok && r.job.Lockfile != "" && !strings.HasPrefix(r.job.Lockfile, "/") {
		r.warn(f, "write an absolute path, or leave it out",
			"is relative: it depends on the directory in which the wrapper happens to run")
	}

	// The default mode, "job", leaves both OverlapScope and OverlapAction empty.
	mode := r.readChoice("overlap", "job", model.OverlapMachine, model.QueueWait, model.QueueReplace)
	switch mode {
	case model.OverlapMachine:
		r.job.OverlapScope = mode
	case model.QueueWait, model.QueueReplace:
		r.job.OverlapAction = mode
	}

	r.job.StartWithin = r.readDuration("start_within", 0, time.Second, units.MaxDuration)
	r.readAllowOverlap()
}

// readAllowOverlap reads the "allow_overlap" key. It lets runs overlap only if its value is the exact sentence in
// [model.AllowOverlapPhrase].
func (r jobReader) readAllowOverlap() {
	f, ok := r.lookUpKey("allow_overlap")
	if !ok {
		return
	}

	text := f.val.text
	r.job.AllowOverlap = f.val.kind == kindString && text == model.AllowOverlapPhrase
	isFalse := f.val.kind == kindBool && !f.val.boolVal
	meansOff := isFalse || text == "0" || text == ""
	if !r.job.AllowOverlap && !meansOff {
		r.markMisread(r.warnIgnored(f, fmt.Sprintf("write allow_overlap: '%s'", model.AllowOverlapPhrase),
			"overlap stays off: the value must match the required sentence exactly"))
	}
	if r.job.AllowOverlap && r.job.OverlapAction != "" {
		r.reportError(f, "leave one of them out", "can't be combined with overlap: %s", r.job.OverlapAction)
	}
}

// readLaunchOptions reads the keys that control how the command is started on a machine. Normally Salt starts the
// wrapper (sp_wrapper), which then runs the command. With "use_wrapper: false", Salt runs the command itself.
func (r jobReader) readLaunchOptions(s *settingsWithJobDefaults) {
	j := r.job
	j.UseWrapper = r.readUseWrapper()

	// The "start" key must agree with "use_wrapper". With "claim", the wrapper asks the cluster for permission to start
	// the command. With "direct", nothing asks, which only works without the wrapper.
	j.StartMode = r.readChoice("start", model.StartClaim, model.StartDirect)
	startField, hasStart := r.lookUpKey("start")
	if j.UseWrapper && j.StartMode == model.StartDirect {
		r.reportError(startField, "remove start to use sp_wrapper, or write use_wrapper: false to use Salt alone",
			"start: direct needs the Python program's wrapper, whose protocol this version does not speak")
	}

	if !j.UseWrapper {
		if hasStart && j.StartMode == model.StartClaim {
			r.reportError(startField, "leave "+r.keyThatDisabledWrapper()+" out, or write start: direct",
				"start: claim needs the wrapper")
		}
		j.StartMode = model.StartDirect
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

// readWrapperPath returns the configured path of sp_wrapper, the program that runs commands on machines. If the path
// names the old Python wrapper, it warns and returns fallback.
func (r *mapReader) readWrapperPath(key, fallback string) string {
	path := r.readString(key, fallback)
	if f, ok := r.lookUpKey(key); ok && strings.HasSuffix(path, ".py") {
		// The Python wrapper can't be used, because it starts commands without the cluster's permission.
		r.warnIgnored(f, "leave it out",
			"is the Python program's wrapper, which does not work with this version: %s is used instead",
			cmp.Or(fallback, defaultWrapperPath))
		return fallback
	}
	return path
}

// warnIfUTCKeyIsSet warns that a job's "utc" key has no effect. The Python Saltpeter ignored it too.
func (r jobReader) warnIfUTCKeyIsSet() {
	if f, ok := r.lookUpKey("utc"); ok {
		warning := r.warnIgnored(f, "leave it out; write timezone: Europe/Bucharest for local time",
			"has no effect: schedules are in UTC, as they always were")
		if f.val.isFalse() && r.job.Schedule.Timezone == "" {
			r.markMisread(warning)
		}
	}
}

// readGroup reads the "group" key, which overrides the default of naming a job's group after its file.
func (r jobReader) readGroup() {
	f, ok := r.lookUpKey("group")
	if !ok {
		return
	}
	name := f.val.text
	if model.CheckJobName(name) != nil { // groups follow the same naming rules as jobs
		r.warnIgnored(f, "write a name, or leave it out",
			"is not a valid group name: the group is %s, the file's name, as in the Python program", r.job.Group)
		return
	}

	r.job.Group = name
	if fileGroup := defaultGroup(r.mapping.src.name); name != fileGroup {
		r.warn(f, "", "the group is %s (the Python program always took the file's name, %s)", name, fileGroup)
	}
}

// checkEncodedSize rejects a job that does not fit into one entry of the Raft log.
func (r jobReader) checkEncodedSize(f yamlField) {
	// To save time, skip encoding a job that is clearly small enough. At worst, each string is stored twice (in its own
	// field and in Job.AsWritten), and JSON escaping turns each byte into six.
	exceptSize := len(r.job.Schedule.Except) // includes the days of the job's calendars
	worstCaseSize := 6 * (2*len(r.job.AsWritten) + exceptSize)
	if worstCaseSize < maxEncodedSize/2 {
		return
	}

	encoded, err := r.job.Encode()
	if err != nil {
		r.errorf(f.key.pos(), r.path, "", "%v", err)
		return
	}
	if len(encoded) <= maxEncodedSize {
		return
	}

	// Earlier versions ignored the description, so it must not make a job invalid. Drop it and check again.
	if r.job.Description != "" {
		description, _ := r.lookUpKey("description")
		r.warnIgnored(description, "shorten the job's longest keys", "is ignored, because the job is too large")
		r.job.Description = ""
		r.checkEncodedSize(f)
		return
	}

	storedSizes := map[string]int{"except": exceptSize} // this key can take more space than its YAML suggests
	largest, _ := largestField(r.mapping, storedSizes)
	r.errorf(f.key.pos(), r.path, hintForLargestJobKey(largest.name),
		"the job is too large: %d bytes (at most %d); its largest key is %s",
		len(encoded), maxEncodedSize, largest.name)
}
