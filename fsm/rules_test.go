package fsm

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/since"
)

func TestRulesBeginWithTheirCommand(t *testing.T) {
	w := newWorld(t)
	if w.m.View().Follows(CodeRules1) {
		t.Fatal("new rules were in force from the first entry on")
	}
	before := w.m.View()
	mustDone(t, w.do(NewestRules()))
	if !w.m.View().Follows(CodeRules1) || before.Follows(CodeRules1) {
		t.Fatal("the command did not begin them, or did so for what was before")
	}
	s, _, err := readSnapshot(strings.NewReader(string(encodeState(t, w.m))), eagerPacking)
	if err != nil || !s.follows(CodeRules1) {
		t.Fatalf("a snapshot forgot them: %v", err)
	}
	if NewestRules().Code() > NewestCode {
		t.Error("nobody knows the newest rules")
	}
}

// TestNewFieldsSayWhenTheyCame holds the fields of what is replicated against those of the last release: programs of that time read a field
// that they don't know as if it was not there, so that each new one needs its tag (internal/since), and nothing new may stand in an array.
// With new rules the golden file is deleted and written anew.
func TestNewFieldsSayWhenTheyCame(t *testing.T) {
	var lines []string
	seen := map[reflect.Type]bool{}
	released, err := os.ReadFile("testdata/fields.golden")
	if err != nil && !*update {
		t.Fatal(err)
	}
	old := strings.Split(strings.TrimSpace(string(released)), "\n")
	var look func(reflect.Type)
	look = func(in reflect.Type) {
		switch in.Kind() {
		case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
			look(in.Elem())
			return
		case reflect.Struct:
		default:
			return
		}
		if seen[in] {
			return
		}
		seen[in] = true
		inArray := false
		for i := range in.NumField() {
			f := in.Field(i)
			inArray = inArray || strings.Contains(f.Tag.Get("cbor"), "toarray")
			line := fmt.Sprintf("%s.%s", in, f.Name)
			code, name := since.Tag(f)
			if code > 0 {
				line += fmt.Sprint(" ", code)
			}
			lines = append(lines, line)
			switch {
			case slices.Contains(old, line), f.Tag.Get("json") == "-":
			case inArray:
				t.Errorf("%s is new in what is encoded as an array: older programs can't read it", line)
			case f.Tag.Get("since") == "-": // older programs may well do without it
			case code != int(NewestRules().Code()) || name == "":
				t.Errorf("%s is new: give it a tag `since:\"%d,its name for people\"`", line, NewestRules().Code())
			}
			if code == 0 { // who does not know a field never sees what is in it
				look(f.Type)
			}
		}
	}
	for _, empty := range commandFactories[1:] {
		look(reflect.TypeOf(empty()))
	}
	look(reflect.TypeFor[saltpeter.Job]())
	look(reflect.TypeFor[saltpeter.Settings]())
	if len(released) == 0 && *update {
		if err := os.WriteFile("testdata/fields.golden", []byte(strings.Join(lines, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
