package fsm

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/since"
)

func TestRulesAreActivatedByTheirCommand(t *testing.T) {
	h := newHarnessWithRules(t, noRules)
	if h.store.View().RulesActive(CodeRules1) {
		t.Fatal("Rules1 is active before its command was applied")
	}
	before := h.store.View()
	mustAccept(t, h.apply(NewestRules()))
	if !h.store.View().RulesActive(CodeRules1) || before.RulesActive(CodeRules1) {
		t.Fatal("Rules1 is inactive after its command, or active in an earlier view")
	}
	s, _, err := readSnapshot(strings.NewReader(string(snapshotBytes(t, h.store))), eagerPacking)
	if err != nil || !s.rulesActive(CodeRules1) {
		t.Fatalf("Rules1 is not active after a snapshot: %v", err)
	}
	if NewestRules().Code() > NewestCode {
		t.Error("the code of NewestRules is above NewestCode")
	}
}

// TestNewFieldsHaveSinceTags compares the fields of all commands, jobs and settings with those of the last release.
// Older versions silently ignore fields that they don't know, so each new field needs a `since` tag (see
// internal/model/since). A struct that is encoded as an array must not get new fields at all.
//
// When new rules are added or tags are deleted, delete the golden file and regenerate it with -update.
func TestNewFieldsHaveSinceTags(t *testing.T) {
	var lines []string
	seen := map[reflect.Type]bool{}
	released, err := os.ReadFile("testdata/fields.golden")
	if err != nil && !*updateGolden {
		t.Fatal(err)
	}
	releasedLines := strings.Split(strings.TrimSpace(string(released)), "\n")
	var visit func(reflect.Type)
	visit = func(typ reflect.Type) {
		switch typ.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
			visit(typ.Elem())
			return
		case reflect.Struct:
		default:
			return
		}
		if seen[typ] {
			return
		}
		seen[typ] = true
		inArray := false
		for field := range typ.Fields() {
			inArray = inArray || strings.Contains(field.Tag.Get("cbor"), "toarray")
			line := fmt.Sprintf("%s.%s", typ, field.Name)
			code, name := since.ParseTag(field)
			if code > 0 {
				line += fmt.Sprint(" ", code)
			}
			lines = append(lines, line)
			isNew := !slices.Contains(releasedLines, line) && field.Tag.Get("json") != "-"
			needsTag := field.Tag.Get("since") != "-" // "-" means that older versions can safely ignore the field
			hasTag := code == int(NewestRules().Code()) && name != ""
			switch {
			case isNew && inArray:
				t.Errorf("%s is new in a struct encoded as an array: older versions can't read it", line)
			case isNew && needsTag && !hasTag:
				t.Errorf("%s is new: give it a tag `since:\"%d,its name for people\"`", line, NewestRules().Code())
			}

			// A version that doesn't know a field never sees its contents, so only untagged fields are visited.
			if code == 0 {
				visit(field.Type)
			}
		}
	}

	for _, newCommand := range commandFactories[1:] {
		visit(reflect.TypeOf(newCommand()))
	}
	visit(reflect.TypeFor[model.Job]())
	visit(reflect.TypeFor[model.Settings]())
	if len(released) == 0 && *updateGolden {
		if err := os.WriteFile("testdata/fields.golden", []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
