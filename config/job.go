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
	// defaultTimeout is the Python program's.
	defaultTimeout = time.Hour
	// maxEncoded bounds an encoded definition, and the encoded settings, in bytes: each travels in one entry of the replicated log.
	maxEncoded  = 192 << 10
	maxMachines = 1_000_000
)

// targetTypes are the ways of naming machines that Salt knows, the default first.
var targetTypes = []string{"glob", "pcre", "list", "grain", "grain_pcre", "pillar", "pillar_pcre", "nodegroup", "range", "compound", "ipcidr"}

// jobKeys are all keys that a job knows, for "did you mean".
var jobKeys = append([]string{
	"schedule", "every", "except", "after", "after_failure", "start_within", "uses", "parameters", "timezone", "day_match", "command", "user", "cwd", "env", "secrets", "limits", "targets", "target_type", "number_of_targets", "batch_size", "stop_after_failures", "splay", "unreachable", "success",
	"retry", "timeout", "soft_timeout", "hard_timeout", "kill_grace", "misfire_grace", "output_limit", "allow_overlap", "overlap", "lockfile",
	"wait_for_children", "use_wrapper", "start", "wrapper_path", "wrapper_loglevel", "wrapper_logdir", "saltpeter_server_host", "group", "utc", "notify", "notify_after", "finish_within", "heartbeat_url",
}, fieldNames...)

// jobReader reads one job.
type jobReader struct {
	*reader
	job *saltpeter.Job
}

// readJob gives the complete definition of a job. What is wrong is reported, and then the result is not meant for use.
func readJob(rep *report, f field, settings *settings, c *compiler) *saltpeter.Job {
	at := f.key.at()
	if rep.refuseOversized(f, "the job is too large", oversizedJobHint(f)) {
		return &saltpeter.Job{Name: f.name, Group: stem(at.src.name)}
	}
	r := jobReader{newReader(rep, f.val, f.name), &saltpeter.Job{
		Name: f.name, Group: stem(at.src.name), Source: fmt.Sprintf("%s:%d", at.src.name, at.line), Written: f.val.written(),
	}}
	rep.noteFormer(f.val)
	r.after()
	r.job.Schedule = readSchedule(r.reader, c)
	r.command()
	r.targets()
	r.matchable(settings)
	r.limits(settings)
	r.formerVariables()
	needed := r.readOutcome(settings.outcome)
	r.job.Unreachable, r.job.Success = needed.unreachable, needed.success
	r.stopAfter()
	r.retry()
	r.overlap()
	r.uses(settings)
	r.parameters()
	r.start(settings)
	r.splay()
	r.warnOfDelaysBeyondStartWithin()
	r.warnOfUnfinishedReplacement()
	r.inherited()
	r.notify(settings)
	r.watched()
	r.unknown(r.unknownKey)
	r.emptied()
	r.checkSize(f)
	return r.job
}

// stem gives the group that a file's jobs are in: its name without the ending.
func stem(file string) string { return strings.TrimSuffix(file, ".yaml") }

func (r jobReader) command() {
	r.job.Command = r.commandText()
	if f, ok := r.get("command"); !ok || (f.val.kind == kindText && strings.TrimSpace(f.val.text) == "") {
		r.missing("command", "write command: 'what to run'")
	}
	if f, ok := r.get("command"); ok {
		r.shell(f)
	}
	r.job.User = r.text("user", "")
	r.job.Cwd = r.text("cwd", "")
	if f, ok := r.get("cwd"); ok && r.job.Cwd != "" && !strings.HasPrefix(r.job.Cwd, "/") {
		r.warn(f, "write an absolute path, or leave it out for the user's home", "is not an absolute path: the command would not start")
	}
	r.env()
	r.secrets()
	r.confined()
}

// commandText gives the command as it is written. Curly quotes around all of it are none of its letters.
func (r jobReader) commandText() string {
	f, ok := r.get("command")
	if !ok || f.val.src.plain || f.val.kind != kindText || f.val.quoted || unwrapped(f.val.text) != f.val.text {
		return r.text("command", "")
	}
	return f.val.text
}

// entityForm are the characters that shells know, as pages in HTML write them.
var entityForm = regexp.MustCompile(`&(?:amp|lt|gt|quot|apos|nbsp|#39|#34);`)

// shell looks at a command's text as the shell will see it.
func (r jobReader) shell(f field) {
	if change := r.changedByPython(r.job.Command); change != "" {
		r.python(f, "check that it does what you mean", "is run as it is written (%s)", change)
	}
	if h, hidden := script.FindHiddenFailure(r.job.Command); hidden {
		r.alwaysf(f.at(), r.inner(f.name), "run the pipe with "+h.Fix(), "the run is ok even if %s fails: only the exit code of the pipe's last command counts", h.Program)
	}
	if found := entityForm.FindString(r.job.Command); found != "" {
		r.warn(f, "write the character itself", "contains %s, which is an HTML entity", found)
	}
	if f.val.src.plain || f.val.kind != kindText {
		return
	}
	if at, found := unquotedLookalike(r.job.Command); at >= 0 {
		r.warnf(f.inside(at), r.inner(f.name), "retype it", "contains %s, which the shell treats as an ordinary character", found.name)
	}
}

// missing reports a required key at the key if it is written, else at the job.
func (r jobReader) missing(key, hint string) {
	if f, ok := r.m.field(key); ok {
		r.fail(f, hint, "is empty")
		return
	}
	if f, ok := otherWord(r.m, key); ok {
		r.used[f.name] = true
		r.errorf(f.key.at(), r.inner(f.name), "write "+key+": instead", "%s is missing: %s is not a key of a job", key, f.name)
		return
	}
	r.errorf(r.m.at(), r.path, hint, "%s is missing", key)
}

// batch reads batch_size: a number of machines or "10%".
func (r jobReader) batch() {
	f, ok := r.get("batch_size")
	if !ok {
		return
	}
	percent, isPercent := strings.CutSuffix(strings.TrimSpace(f.val.text), "%")
	if f.val.kind != kindText || !isPercent {
		r.job.Batch.Size = r.number("batch_size", 0, 0, maxMachines)
		return
	}
	n, ok := (&value{scalar: scalar{kind: kindText}, text: strings.TrimSpace(percent)}).asInt()
	if !ok || n < 1 || n > 100 {
		r.fail(f, "allowed: 1% to 100%, or a number of machines", "is %s", f.val.described())
		return
	}
	r.job.Batch = saltpeter.Batch{Size: int(n), Percent: true}
}

// limits reads the durations and the limit of the output.
func (r jobReader) limits(s *settings) {
	j := r.job
	j.Timeout = r.timeout()
	j.SoftTimeout = r.duration("soft_timeout", 0, 0, units.MaxDuration)
	if f, ok := r.get("soft_timeout"); ok && j.Timeout > 0 && j.SoftTimeout >= j.Timeout {
		r.warn(f, "make it shorter than the timeout", "is never reached: the timeout is %s", units.ShowDuration(j.Timeout))
	}
	j.KillGrace = r.duration("kill_grace", s.KillGrace, 0, maxGrace)
	j.MisfireGrace = r.duration("misfire_grace", s.MisfireGrace, 0, maxMisfire)
	j.OutputLimit = r.size("output_limit", s.OutputLimit, minOutput, maxOutput)
	j.WaitForChildren = r.flag("wait_for_children", true)
}

// timeout gives timeout, or hard_timeout where that is absent.
func (r jobReader) timeout() time.Duration {
	hard := r.duration("hard_timeout", defaultTimeout, 0, units.MaxDuration)
	f, isHard := r.get("hard_timeout")
	if t, ok := r.get("timeout"); ok {
		if isHard {
			r.warn(f, "leave one of them out", "hard_timeout has no effect when timeout is set")
		}
		d := r.duration("timeout", defaultTimeout, 0, units.MaxDuration)
		if d == 0 && !r.saltAlone() {
			r.python(t, "", "lets the command run without limit (the Python program ended it at once)")
		}
		return d
	}
	if isHard {
		what := fmt.Sprintf("will kill after %s", units.ShowDuration(hard))
		if hard == 0 {
			what = "lets the command run without limit"
		}
		r.warn(f, fmt.Sprintf("write timeout: %s to confirm", f.val.text),
			"hard_timeout: %s %s (the Python program of 2025-12 ignored it and killed after 3600 s)", f.val.text, what)
	}
	return hard
}

// overlap reads allow_overlap, which the one sentence turns on and nothing else.
func (r jobReader) overlap() {
	r.job.Lockfile = r.text("lockfile", "")
	if f, ok := r.get("lockfile"); ok && r.job.Lockfile != "" && !strings.HasPrefix(r.job.Lockfile, "/") {
		r.warn(f, "write an absolute path, or leave it out", "is relative: it depends on the directory in which the wrapper happens to run")
	}
	switch word := r.choice("overlap", "job", saltpeter.OverlapMachine, saltpeter.QueueWait, saltpeter.QueueReplace); word {
	case saltpeter.OverlapMachine:
		r.job.Overlap = word
	case saltpeter.QueueWait, saltpeter.QueueReplace:
		r.job.Queue = word
	}
	r.job.StartWithin = r.duration("start_within", 0, time.Second, units.MaxDuration)
	f, ok := r.get("allow_overlap")
	if !ok {
		return
	}
	text := f.val.text
	r.job.AllowOverlap = f.val.kind == kindText && text == saltpeter.OverlapSentence
	if no := f.val.kind == kindBool && !f.val.yes; !r.job.AllowOverlap && !no && text != "0" && text != "" {
		r.warn(f, fmt.Sprintf("write allow_overlap: '%s'", saltpeter.OverlapSentence), "overlap stays off: only the exact sentence turns it on")
	}
	if r.job.AllowOverlap && r.job.Queue != "" {
		r.fail(f, "leave one of them out", "can't be combined with overlap: %s", r.job.Queue)
	}
}

// start reads how the command gets to the machine.
func (r jobReader) start(s *settings) {
	j := r.job
	j.UseWrapper = r.flag("use_wrapper", true)
	j.Start = r.choice("start", saltpeter.StartClaim, saltpeter.StartDirect)
	f, ok := r.get("start")
	if j.UseWrapper && j.Start == saltpeter.StartDirect {
		r.fail(f, "remove start to use sp_wrapper, or write use_wrapper: false to use Salt alone",
			"start: direct needs the Python program's wrapper, whose protocol this version does not speak")
	}
	if !j.UseWrapper {
		if ok && j.Start == saltpeter.StartClaim {
			r.fail(f, "leave use_wrapper: false out, or write start: direct", "start: claim needs the wrapper")
		}
		j.Start = saltpeter.StartDirect
		for _, name := range []string{"secrets", "limits"} {
			if f, ok := r.get(name); ok {
				r.fail(f, "leave use_wrapper: false out", "needs sp_wrapper on the machines")
			}
		}
		if e, ok := r.get("env"); ok {
			r.warn(e, "put the variables into the command", "is not passed to the command with use_wrapper: false, as before")
		}
	}
	j.WrapperPath = r.wrapper("wrapper_path", cmp.Or(s.wrapperPath, defaultWrapper))
	j.WrapperLogLevel = r.text("wrapper_loglevel", s.wrapperLogLevel)
	j.WrapperLogDir = r.text("wrapper_logdir", s.wrapperLogDir)
	j.ServerHost = r.serverHost("saltpeter_server_host", s.serverHost)
}

// wrapper gives the path of sp_wrapper. Files that come from the Python program may name that one's wrapper, which can't do a start claim.
func (r *reader) wrapper(key, fallback string) string {
	path := r.text(key, fallback)
	if f, ok := r.get(key); ok && strings.HasSuffix(path, ".py") {
		r.warn(f, "leave it out", "is the Python program's wrapper, which does not work with this version: %s is used instead", cmp.Or(fallback, defaultWrapper))
		return fallback
	}
	return path
}

// inherited reads utc and group, which had no effect in the Python program.
func (r jobReader) inherited() {
	if f, ok := r.get("utc"); ok {
		r.warn(f, "leave it out; write timezone: Europe/Bucharest for local time", "has no effect: schedules are in UTC, as they always were")
	}
	f, ok := r.get("group")
	if !ok {
		return
	}
	if name := f.val.text; saltpeter.CheckJobName(name) == nil {
		r.job.Group = name
		if name == stem(r.m.src.name) {
			return
		}
		r.warn(f, "", "the group is %s (the Python program always took the file's name, %s)", name, stem(r.m.src.name))
	} else {
		r.warn(f, "write a name, or leave it out", "is not a valid group name: the group is %s, the file's name, as before", r.job.Group)
	}
}

func (r jobReader) unknownKey(f field) {
	hint := "it is kept and shown, and does nothing"
	if turnsOff(f) {
		r.warnf(f.key.at(), r.inner(f.name), "write schedule: never, or pause it: spctl pause", "%s does nothing: the job still runs", f.name)
		return
	}
	switch word := canonical(f.name); {
	case followerWords[word] != "" && f.val.kind == kindText:
		r.warnf(f.key.at(), r.inner(f.name), fmt.Sprintf("write in %s: %s: %s", printable(f.val.text), followerWords[word], r.path), "%s does nothing: the later job must name the earlier one", f.name)
		return
	case slices.Contains(argumentWords, word):
		hint = "write the arguments into command; " + hint
	}
	meant := otherWords[canonical(f.name)]
	if meant != "" {
		hint = "write " + meant + "? " + hint
	} else if near := suggest.Nearest(f.name, jobKeys); len(near) > 0 {
		hint, meant = suggest.Question(f.name, jobKeys)+" "+hint, near[0]
	}
	text := f.name + " is not a key of a job"
	if _, there := r.m.field(meant); !there && without[meant] != "" {
		text += ": " + without[meant]
	}
	r.warnf(f.key.at(), r.inner(f.name), hint, "%s", text)
}

// checkSize refuses a definition that does not fit into an entry. Every text of it stands in Written too, and JSON makes six bytes
// of one at most: most jobs are so far below that nothing has to be encoded.
func (r jobReader) checkSize(f field) {
	if 6*(2*len(r.job.Written)+len(r.job.Schedule.Except)) < maxEncoded/2 {
		return
	}
	encoded, err := r.job.Encode()
	if err != nil {
		r.errorf(f.key.at(), r.path, "", "%v", err)
		return
	}
	if len(encoded) > maxEncoded {
		largest, _ := largestField(r.m, map[string]int{"except": len(r.job.Schedule.Except)})
		r.errorf(f.key.at(), r.path, shrinkHint(largest.name),
			"the job is too large: %d bytes (at most %d); its largest key is %s",
			len(encoded), maxEncoded, largest.name)
	}
}
