package saltschedule

import (
	"bytes"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/crontab"
)

var (
	jinjaPattern = regexp.MustCompile(`\{[{%#]`)
	// internalEntry matches the names of the entries that Salt adds for itself.
	internalEntry = regexp.MustCompile(
		`^__(mine_interval|master_alive.*|master_failback|proxy_keepalive|ping_master|update_grains)$`)
)

// inheritedKeys are the keys that can be set directly under "schedule", as defaults for all entries.
var inheritedKeys = []string{"splay", "skip_during_range", "skip_function"}

// masterKeys are settings that only a master's configuration has.
var masterKeys = []string{
	"auto_accept", "external_auth", "interface", "master_job_cache", "nodegroups", "order_masters", "presence_events",
	"publisher_acl", "rest_cherrypy", "runner_dirs", "worker_threads",
}

// sourceReader extracts the schedule entries from one file. It records a note for anything that it skips.
type sourceReader struct {
	src        *Source // a copy, which the reader completes from the text
	master     bool
	isJSON     bool
	listed     bool                  // the source contains responses to schedule.list
	keysSorted bool                  // the current response is YAML text, in which Salt has sorted all keys
	hidden     MinionScheduleDetails // of the current response
	entries    []*scheduleEntry
	overrides  []entryOverride
	notes      []crontab.Note
}

func (r *sourceReader) addSkipNote(format string, args ...any) {
	r.notes = append(r.notes, crontab.Note{Source: r.src.Name, Skipped: true, Text: fmt.Sprintf(format, args...)})
}

func (r *sourceReader) addNote(format string, args ...any) {
	r.notes = append(r.notes, crontab.Note{Source: r.src.Name, Text: fmt.Sprintf(format, args...)})
}

// addUniqueNote adds a note, unless the source already has one with the same text. Use it for a note that the responses
// of several minions could each cause.
func (r *sourceReader) addUniqueNote(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if !slices.ContainsFunc(r.notes, func(n crontab.Note) bool { return n.Text == text }) {
		r.addNote("%s", text)
	}
}

func (r *sourceReader) read() error {
	if err := checkTargets(r.src.Targets); err != nil {
		return err
	}
	text, isUTF16 := decodeText(r.src.Text)
	renderer := rendererShebang{supported: true, jinja: true}
	if !r.src.Rendered {
		renderer, text = cutRendererShebang(text)
	}
	if !renderer.supported {
		r.addSkipNote("needs the renderer %.80q: import the rendered result, with --minions", renderer.text)
		return nil
	}
	r.src.SaltFile = r.src.SaltFile || renderer.text != ""
	documents, isJSON, err := parseDocuments(text)
	r.isJSON = isJSON
	hasJinja := renderer.jinja && jinjaPattern.Match(text) && !isScheduleListOutput(documents, isJSON)
	if hasJinja && !r.src.Rendered {
		r.addSkipNote("is a template (%s): import the rendered result, with --minions", locateJinja(r.src.Text))
		return nil
	}
	if err != nil {
		return err
	}
	if renderer.json && !isJSON {
		r.addSkipNote("has the renderer json but is not JSON, so Salt can't read it")
		return nil
	}
	if isUTF16 && slices.ContainsFunc(documents, isSaltFile) {
		r.addSkipNote("is UTF-16, so Salt can't read it: if only this copy is, convert it to UTF-8")
		return nil
	}
	if len(documents) > 1 && slices.ContainsFunc(documents, isSaltFile) {
		r.addSkipNote("has %d documents, so Salt can't read it", len(documents))
		return nil
	}
	if hasJinja {
		r.addNote("its braces are imported as text: if this file is a template, import the rendered result instead")
	}
	return r.readDocuments(documents)
}

// locateJinja describes where a file's first Jinja tag is. Salt renders the tags in YAML comments, too.
func locateJinja(file []byte) string {
	text, _ := decodeText(file)
	tag := jinjaPattern.FindIndex(text)
	return fmt.Sprintf("%s in line %d", text[tag[0]:tag[1]], 1+bytes.Count(text[:tag[0]], []byte("\n")))
}

func (r *sourceReader) readDocuments(documents []any) error {
	documents = slices.DeleteFunc(documents, func(document any) bool { return !isTruthy(document) })
	if len(documents) == 0 {
		r.addSkipNote("has no schedule")
	}
	for _, document := range documents {
		m, ok := document.(*orderedMap)
		if !ok {
			return fmt.Errorf("%.80s is not a mapping", formatValue(document))
		}
		r.readDocument(m)
	}
	if targets := r.src.Targets; strings.Contains(targets, ":") && !isCompound(targets) && len(r.entries) > 0 {
		r.addNote("the targets %s are a glob of minion names: to match a grain, write G@%s", targets, targets)
	}
	namesMinions := func(e *scheduleEntry) bool { return len(e.targets.minions) > 0 }
	if r.src.Targets != "" && slices.ContainsFunc(r.entries, namesMinions) {
		r.notes = append(r.notes, crontab.Note{
			Text: fmt.Sprintf("the targets %s are ignored, because %s names its minions", r.src.Targets, r.src.Name),
		})
	}
	return nil
}

// isSaltFile reports whether document is a pillar, configuration or state file that has a schedule.
func isSaltFile(document any) bool {
	m, _ := asMap(document)
	_, isSchedule := findSchedule(m)
	return isSchedule || len(scheduleStates(m)) > 0
}

// isScheduleListOutput reports whether the documents are the output of Salt's schedule.list.
//
// In YAML, each minion's response must be a string, as it is by default. A mapping would be ambiguous: it could also be
// a pillar with a nested schedule.
func isScheduleListOutput(documents []any, isJSON bool) bool {
	for _, document := range documents {
		if isSaltFile(document) {
			return false
		}
		m, _ := asMap(document)
		for _, response := range m {
			if text, _ := response.(string); !isJSON && !strings.HasPrefix(text, "schedule:") {
				return false
			}
		}
	}
	return len(documents) > 0
}

func (r *sourceReader) readDocument(file *orderedMap) {
	document, _ := asMap(file)
	if included := document["include"]; isTruthy(included) {
		r.addNote("includes %.80s, which may add or change entries: pass those files too", formatValue(included))
	}
	if isTruthy(document["schedule_returner"]) {
		r.addNote("schedule_returner: %s", returnerNote)
	}
	r.readMinionBlackout(document)
	r.readCommandPolicy(document)
	r.readExtendSection(document["extend"])
	r.readExcludeSection(document["exclude"])
	hasScheduleCall := r.findIndirectScheduleEdits(document)
	if states := scheduleStates(document); len(states) > 0 || hasScheduleCall {
		r.readStates(file, states)
		return
	}
	if isList(document["schedule"]) {
		r.addSkipNote("schedule: is a list, so Salt runs none of its entries: remove the dashes before names and keys")
		r.warnAboutAbortingEntry("a list as its schedule", func(*scheduleEntry) bool { return true })
		return
	}
	schedule, ok := findSchedule(document)
	_, hasScheduleKey := lookUpScheduleKey(document)
	switch {
	case !ok:
		r.readMinionResponses(document)
	case hasScheduleKey || (!r.src.SaltFile && hasScheduleListKeys(schedule)):
		hasMasterKey := slices.ContainsFunc(masterKeys, func(key string) bool { return document[key] != nil })
		r.master = r.src.Master || (hasMasterKey && !r.src.Minion)
		r.readMinionID(document["id"])
		r.excludeMainFileIfDropIn()
		r.resolveNamedTimes(document, schedule)
		r.readSchedule(parseTargets(r.src.Targets), schedule)
	default:
		r.warnAboutMisplacedEntries("", schedule)
	}
}

// readMinionID handles the "id" key of a minion's configuration file. If the file has no targets yet, that minion
// becomes the target of its jobs.
func (r *sourceReader) readMinionID(id any) {
	if r.src.Rendered && !r.master && r.src.Targets == "" && isTruthy(id) {
		r.src.Targets = fmt.Sprint(id)
		r.addNote("its jobs target %s, which is its id: for other minions, write TARGETS=FILE", r.src.Targets)
	}
}

// warnAboutMisplacedEntries reports entries that are not where Salt looks for them.
func (r *sourceReader) warnAboutMisplacedEntries(prefix string, schedule map[string]any) {
	for _, name := range sortedKeys(schedule) {
		if fields, _ := asMap(schedule[name]); fields["function"] != nil {
			r.addSkipNote(`%s%s: is not below a top-level "schedule" key, so Salt doesn't run it`, prefix, name)
		}
	}
}

// findSchedule returns the Salt schedule in a mapping: the value of its "schedule" key, or else the mapping itself if
// it contains jobs. It returns false if there is no schedule.
func findSchedule(m map[string]any) (map[string]any, bool) {
	if inner, ok := lookUpScheduleKey(m); ok {
		return inner, true
	}
	for _, v := range m {
		if job, _ := asMap(v); job["function"] != nil {
			return m, true
		}
	}
	return nil, false
}

// lookUpScheduleKey returns the schedule under m's "schedule" key. It returns false if the value is not a mapping, or
// is a single entry that happens to be named "schedule".
func lookUpScheduleKey(m map[string]any) (map[string]any, bool) {
	inner, ok := asMap(m["schedule"])
	return inner, ok && inner["function"] == nil
}

// readSchedule adds the entries of a schedule, sorted by name. It omits Salt's internal jobs.
func (r *sourceReader) readSchedule(targets targetSet, schedule map[string]any) {
	if enabled, ok := schedule["enabled"]; ok && !isTruthy(enabled) {
		expression, _ := targets.toJobTargets()
		r.addSkipNote("%s: the whole schedule is disabled", strings.Join(expression, ", "))
		r.addOverride("disables the whole schedule"+mergeAdvice, func(*scheduleEntry) bool { return true })
		return
	}
	var entries []*scheduleEntry
	var faulty, unreadable []string
	for _, name := range sortedKeys(schedule) {
		if name == "enabled" || slices.Contains(inheritedKeys, name) || internalEntry.MatchString(name) {
			continue
		}
		if abortsScheduler(schedule[name]) {
			faulty = append(faulty, name)
		}
		own, ok := asMap(schedule[name])
		if !ok {
			r.addSkipNote("%s: is not a mapping, so Salt doesn't run it", name)
			r.addOverride("replaces it"+mergeAdvice, entryNameMatcher(name))
			continue
		}
		fields := inheritedFields(schedule)
		maps.Copy(fields, own)
		delete(fields, "saved") // differs between minions that have the same entry
		e := &scheduleEntry{
			src: r.src, name: name, targets: targets, master: r.master, listed: r.listed, fields: fields,
			inherited: inheritedFields(schedule),
		}
		maps.DeleteFunc(e.inherited, func(key string, _ any) bool { _, isOwn := own[key]; return isOwn })
		if r.listed {
			r.undoScheduleListChanges(e, own)
		}
		if !slices.Contains(faulty, name) && e.hasUnparsableValue() {
			unreadable = append(unreadable, name)
		}
		e.obstacle = r.hidden.checkRunnable(e)
		r.excludeNameIfUnrunnable(e)
		entries = append(entries, e)
	}
	r.warnAboutInheritedKeys(schedule, len(entries) > 0)
	r.warnAboutBlockedEntries(entries, faulty, unreadable)
	r.markUnreachedEntries(entries, faulty)
	r.entries = append(r.entries, entries...)
}

func inheritedFields(schedule map[string]any) map[string]any {
	fields := make(map[string]any)
	for _, key := range inheritedKeys {
		if isTruthy(schedule[key]) {
			fields[key] = schedule[key]
		}
	}
	// schedule.list mistakes the whole schedule's splay for an entry, and replaces its keys with "enabled". The entries
	// in that list already have their own copy of the splay.
	if splay, _ := asMap(fields["splay"]); splay["enabled"] != nil {
		delete(fields, "splay")
	}
	return fields
}
