package saltschedule

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/crontab"
	"github.com/syscollective/saltpeter/config"
)

// This file works out what kind of input a source is, and passes its content to the matching reader. There are three
// kinds: a pillar or configuration file with a "schedule" key, a state file with states such as schedule.present, and
// the output of schedule.list.

// jinjaPattern matches the start of a Jinja tag: {{, {% or {#.
var jinjaPattern = regexp.MustCompile(`\{[{%#]`)

// masterKeys are settings that only a master's configuration has.
var masterKeys = []string{
	"auto_accept", "external_auth", "interface", "master_job_cache", "nodegroups", "order_masters", "presence_events",
	"publisher_acl", "rest_cherrypy", "runner_dirs", "worker_threads",
}

// sourceReader extracts the schedule entries from one file. It records a note for anything that it skips.
type sourceReader struct {
	src              *Source // a copy of the source, in which the reader fills in what the text reveals
	master           bool    // true if the schedule belongs to a Salt master
	isJSON           bool
	fromScheduleList bool // true if the source is the output of schedule.list

	// keysSorted and minionDetails describe the minion whose response to schedule.list is being read.
	keysSorted    bool                    // true if Salt has sorted the keys in the response
	minionDetails UnlistedScheduleDetails // the details that the response doesn't show

	entries   []*scheduleEntry
	overrides []entryOverride
	notes     []crontab.Note
}

// read parses the source into r.entries, r.overrides and r.notes. A file that can't be imported usually gets a note.
// Invalid targets or syntax cause an error.
func (r *sourceReader) read() error {
	if err := checkTargets(r.src.Targets); err != nil {
		return err
	}

	text := []byte(config.DecodeText(r.src.Text))
	isUTF16 := !bytes.HasSuffix(r.src.Text, text)
	mayBeTemplate := !r.isConfigFile() // Salt renders only pillar and state files
	renderer := defaultRenderers
	if mayBeTemplate {
		renderer, text = cutRendererShebang(text)
	}
	if !renderer.supported {
		r.addSkipNote("needs the renderer %.80q: import the rendered result, with --minions", renderer.text)
		return nil
	}
	hasShebang := renderer.text != "" // such as #!jinja|yaml
	if hasShebang {
		r.src.SaltFile = true // it can't be the saved output of schedule.list
	}

	// A template is often invalid YAML, so look for Jinja tags before reporting a syntax error.
	documents, isJSON, err := parseDocuments(text)
	r.isJSON = isJSON
	hasJinja := renderer.jinja && jinjaPattern.Match(text) && !isScheduleListOutput(documents, isJSON)
	if hasJinja && mayBeTemplate {
		r.addSkipNote("is a template (%s): import the rendered result, with --minions",
			describeFirstJinjaTag(r.src.Text))
		return nil
	}
	if err != nil {
		return err
	}

	// Skip the files that Salt itself can't read.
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

// readDocuments reads the schedule entries in each document that is not empty.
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
	r.warnAboutTargets()
	return nil
}

// readDocument reads the schedule entries in one YAML or JSON document.
func (r *sourceReader) readDocument(orderedDocument *orderedMap) {
	document, _ := asMap(orderedDocument)
	if included := document["include"]; isTruthy(included) {
		r.addNote("includes %.80s, which may add or change entries: pass those files too", formatValue(included))
	}
	if isTruthy(document["schedule_returner"]) {
		r.addNote("schedule_returner: %s", returnerNote)
	}

	// Record the settings that can disable or change entries, including those of other files.
	r.readMinionBlackout(document)
	r.readCommandPolicy(document)
	r.readExtendSection(document["extend"])
	r.readExcludeSection(document["exclude"])
	hasScheduleCall := r.excludeIndirectlyEditedEntries(document) // a state calls a function such as schedule.delete

	states := scheduleStates(document)
	isStateFile := len(states) > 0 || hasScheduleCall
	if isStateFile {
		r.readStates(orderedDocument, states)
	} else {
		r.readPlainSchedule(document)
	}
}

// readPlainSchedule reads the entries in a pillar, a configuration file or the output of schedule.list.
func (r *sourceReader) readPlainSchedule(document map[string]any) {
	if isList(document["schedule"]) {
		r.addSkipNote("schedule: is a list, so Salt runs none of its entries: remove the dashes before names and keys")
		r.warnAboutAbortingEntry("a list as its schedule", anyEntry)
		return
	}

	// A document without a schedule of its own may be the output of schedule.list, with one schedule per minion.
	schedule, ok := findSchedule(document)
	if !ok {
		r.readMinionResponses(document)
		return
	}

	// findSchedule also finds entries at the top level. They belong below a "schedule" key, unless they were copied
	// from the output of schedule.list.
	_, hasScheduleKey := lookUpScheduleKey(document)
	isCopiedOutput := !r.src.SaltFile && hasScheduleListKeys(schedule)
	if !hasScheduleKey && !isCopiedOutput {
		const noPrefix = ""
		r.warnAboutMisplacedEntries(noPrefix, schedule)
		return
	}

	// Guess from the settings whether this is a master's file, unless the source is marked as Master or Minion.
	hasMasterKey := slices.ContainsFunc(masterKeys, func(key string) bool { return document[key] != nil })
	r.master = r.src.Master || (hasMasterKey && !r.src.Minion)
	r.readMinionID(document["id"])
	r.excludeMainFileIfDropIn()
	r.resolveNamedTimes(document, schedule)
	r.readSchedule(parseTargets(r.src.Targets), schedule)
}

// readMinionID handles the "id" key in a minion's configuration file. Jobs imported from that file will target the
// minion with this ID, unless their targets are already set.
func (r *sourceReader) readMinionID(id any) {
	isMinionConfig := r.isConfigFile() && !r.master
	if isMinionConfig && r.src.Targets == "" && isTruthy(id) {
		r.src.Targets = fmt.Sprint(id)
		r.addNote("its jobs target %s, which is its id: for other minions, write TARGETS=FILE", r.src.Targets)
	}
}

// warnAboutTargets adds a note if the targets that the user gave for the file won't work as expected.
func (r *sourceReader) warnAboutTargets() {
	targets := r.src.Targets
	looksLikeGrain := strings.Contains(targets, ":") && !isCompound(targets) // such as os:Debian
	if looksLikeGrain && len(r.entries) > 0 {
		r.addNote("the targets %s are a glob of minion names: to match a grain, write G@%s", targets, targets)
	}

	namesMinions := func(e *scheduleEntry) bool { return len(e.targets.minions) > 0 }
	if targets != "" && slices.ContainsFunc(r.entries, namesMinions) {
		r.notes = append(r.notes, crontab.Note{
			Text: fmt.Sprintf("the targets %s are ignored, because %s names its minions", targets, r.src.Name),
		})
	}
}

// isSaltFile reports whether document is a pillar, configuration or state file that has a schedule.
func isSaltFile(document any) bool {
	m, _ := asMap(document)
	_, isSchedule := findSchedule(m)
	return isSchedule || len(scheduleStates(m)) > 0
}

// isScheduleListOutput reports whether the documents are the output of Salt's schedule.list.
func isScheduleListOutput(documents []any, isJSON bool) bool {
	for _, document := range documents {
		if isSaltFile(document) {
			return false
		}
		if isJSON {
			continue
		}

		// In YAML, each minion's response must be a string, as it is by default. A mapping would be ambiguous: it could
		// also be a pillar with a nested schedule.
		responses, _ := asMap(document)
		for _, response := range responses {
			text, _ := response.(string)
			if !strings.HasPrefix(text, "schedule:") {
				return false
			}
		}
	}
	return len(documents) > 0
}

// describeFirstJinjaTag describes where a file's first Jinja tag is, as in "{{ in line 3". The tag may be in a YAML
// comment, because Salt renders those too. The file must contain a tag.
func describeFirstJinjaTag(file []byte) string {
	text := []byte(config.DecodeText(file))
	tag := jinjaPattern.FindIndex(text)
	start, end := tag[0], tag[1]
	line := 1 + bytes.Count(text[:start], []byte("\n"))
	return fmt.Sprintf("%s in line %d", text[start:end], line)
}

// isConfigFile reports whether the source is a minion or master configuration file, as opposed to a pillar or state
// file. It also returns true if spctl fetched the source itself with schedule.list.
func (r *sourceReader) isConfigFile() bool { return r.src.Rendered }

// addSkipNote adds a note that explains why the source, or a part of it, is not imported.
func (r *sourceReader) addSkipNote(format string, args ...any) {
	r.notes = append(r.notes, crontab.Note{Source: r.src.Name, Skipped: true, Text: fmt.Sprintf(format, args...)})
}

func (r *sourceReader) addNote(format string, args ...any) {
	r.notes = append(r.notes, crontab.Note{Source: r.src.Name, Text: fmt.Sprintf(format, args...)})
}

// addUniqueNote adds a note, unless the source already has one with the same text. This avoids repeating a note for
// each minion in the output of schedule.list.
func (r *sourceReader) addUniqueNote(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	if !slices.ContainsFunc(r.notes, func(n crontab.Note) bool { return n.Text == text }) {
		r.addNote("%s", text)
	}
}
