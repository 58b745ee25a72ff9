package saltschedule

import (
	"slices"

	"go.yaml.in/yaml/v3"
)

// abortsScheduler reports whether an entry makes Salt's scheduler raise an exception each time it evaluates the
// schedule. Salt then never reaches the entries after it, even if the faulty one is disabled.
func abortsScheduler(v any) bool {
	fields, ok := asMap(v)
	if !ok {
		return true
	}
	e := &scheduleEntry{fields: fields}
	kind, err := e.readKind()
	switch {
	case err != nil || kind == kindOnce:
		return false
	case kind == kindWhen:
		return slices.ContainsFunc(asList(fields["when"]), isNotText)
	case kind == kindInterval && (e.hasNonNumericInterval() || e.hasNonTextLimit()):
		return true
	}
	return isTruthy(fields["splay"]) && isUnusableSplay(fields["splay"])
}

func isNotText(v any) bool {
	_, ok := v.(string)
	return !ok
}

func (e *scheduleEntry) hasNonNumericInterval() bool {
	return slices.ContainsFunc(intervalUnits, func(unit intervalUnit) bool {
		v, present := e.fields[unit.key]
		_, isNumber := toInteger(v)
		return present && !isNumber && (v == nil || !isNotText(v))
	})
}

// hasNonTextLimit reports whether a filter has a time such as an unquoted 17:00, or lacks one.
func (e *scheduleEntry) hasNonTextLimit() bool {
	return slices.ContainsFunc(filterKeys, func(key string) bool {
		if key == "after" || key == "until" {
			return e.has(key) && isNotText(e.fields[key])
		}
		span, _ := asMap(e.fields[key])
		return len(span) > 0 && (isNotText(span["start"]) || isNotText(span["end"]))
	})
}

func isUnusableSplay(v any) bool {
	bounds, isRange := asMap(v)
	if !isRange {
		return !isNotText(v)
	}
	start, startOK := toInteger(bounds["start"])
	end, endOK := toInteger(bounds["end"])
	return !startOK || !endOK || start > end
}

// entryOrder returns the keys below the top-level "schedule" key in the order in which they are written, which is the
// order in which Salt evaluates them. It returns none for other texts, such as the output of schedule.list.
func entryOrder(text []byte) (names []string) {
	var document struct {
		Schedule yaml.Node `yaml:"schedule"`
	}
	if yaml.Unmarshal(text, &document) != nil || document.Schedule.Kind != yaml.MappingNode {
		return nil
	}
	for pair := range slices.Chunk(document.Schedule.Content, 2) {
		names = append(names, pair[0].Value)
	}
	return names
}

// dropUnreachedEntries removes the entries that come after one of the faulty ones. If their order is unknown, it adds
// a difference instead.
func (r *sourceReader) dropUnreachedEntries(entries []*scheduleEntry, faulty []string) []*scheduleEntry {
	if len(faulty) == 0 {
		return entries
	}
	order := entryOrder(r.src.Text)
	first := slices.IndexFunc(order, func(name string) bool { return slices.Contains(faulty, name) })
	return slices.DeleteFunc(entries, func(e *scheduleEntry) bool {
		switch {
		case slices.Contains(faulty, e.name):
			return false // has its own reason
		case first < 0:
			e.addDifference("Salt's scheduler fails on %s and skips the entries after it: check that this one ran",
				faulty[0])
		case slices.Index(order, e.name) > first:
			r.noteSkipped("%s: Salt never reaches it, because its scheduler fails on %s", e.name, order[first])
			return true
		}
		return false
	})
}
