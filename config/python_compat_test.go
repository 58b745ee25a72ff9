package config

import (
	"bufio"
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// forEachJSONLine decodes each line of a JSON Lines file in testdata and passes it to fn.
func forEachJSONLine[T any](t *testing.T, name string, fn func(T)) {
	t.Helper()
	f, err := os.Open(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	lines := 0
	for s := bufio.NewScanner(f); s.Scan(); lines++ {
		var v T
		if err := json.Unmarshal(s.Bytes(), &v); err != nil {
			t.Fatalf("invalid JSON line %s: %v", s.Text(), err)
		}
		fn(v)
	}
	if lines == 0 {
		t.Fatalf("%s is empty", name)
	}
}

// Each vector holds the type that PyYAML 6.0.3's FullLoader assigned to a scalar, and Python's str() of its value.
func TestResolveScalarMatchesPyYAML(t *testing.T) {
	types := map[yamlKind]string{
		kindNull: "null", kindBool: "bool", kindInt: "int", kindFloat: "float", kindDate: "date", kindString: "str",
	}
	type vector struct{ Text, Type, Str string }
	forEachJSONLine(t, "pyyaml_scalars.jsonl", func(v vector) {
		got := yamlValue{yamlScalar: resolveScalar(v.Text), text: v.Text}
		if types[got.kind] != v.Type {
			t.Errorf("type of %q = %s, want %s as in PyYAML", v.Text, types[got.kind], v.Type)
			return
		}
		if s, _ := got.pythonStr(); s != v.Str {
			t.Errorf("pythonStr(%q) = %q, want %q as in Python", v.Text, s, v.Str)
		}
	})
}

// The vectors cover merges, block scalars, keys and tags. Each holds a document as Python's json module wrote it.
func TestDecoderMatchesPyYAML(t *testing.T) {
	type vector struct{ YAML, JSON string }
	forEachJSONLine(t, "pyyaml_documents.jsonl", func(v vector) {
		var rep diagnosticReport
		src := newSourceFile("x.yaml", v.YAML)
		got := newYAMLDecoder(src, &rep).decode(parseSource(src, &rep), "", 0).val.toJSON()
		if len(rep.problems) > 0 {
			t.Errorf("%q: unexpected problems: %v", v.YAML, rep.problems)
		}
		var want bytes.Buffer
		if err := json.Compact(&want, []byte(v.JSON)); err != nil {
			t.Fatal(err)
		}
		if string(got) != want.String() {
			t.Errorf("%q decodes to\n%s, want as in PyYAML\n%s", v.YAML, got, want.String())
		}
	})
}

// The example from the Python Saltpeter's README loads and keeps its meaning.
func TestPythonExample(t *testing.T) {
	r := Load("testdata/python")
	if !r.OK() {
		t.Fatalf("errors:\n%s", r)
	}
	if got, want := r.Summary(), "3 jobs in 3 files: 2 warnings, 1 note"; got != want {
		t.Errorf("summary %q, want %q", got, want)
	}
	job := mustFindJob(t, r, "example")
	want := model.Schedule{Sec: "0,15,30,45", Min: "*/2", Hour: "1-23", Dom: "*", Mon: "*", Dow: "*", Year: "*"}
	if job.Schedule != want || job.Group != "example" || job.User != "root" || job.Cwd != "/" ||
		job.TargetType != "glob" {
		t.Errorf("example job = %+v, want its schedule, group example, root, cwd / and glob", job)
	}
	backup := mustFindJob(t, r, "backup")
	for name, want := range map[string]string{"DRY": "false", "LEVEL": "3", "RATIO": "1.50", "SINCE": "2025-01-01"} {
		if backup.Env[name] != want {
			t.Errorf("env %s is %q, want %q", name, backup.Env[name], want)
		}
	}
	if backup.Schedule.Min != "08" || backup.Schedule.Hour != "4" || backup.Targets[0] != "G@role:db and not db99" {
		t.Errorf("backup job = %+v, want minute 08, hour 4 and the compound target", backup)
	}
	vacuum := mustFindJob(t, r, "vacuum")
	if !vacuum.AllowOverlap || vacuum.Schedule.Min != "10" || !vacuum.UseWrapper {
		t.Errorf("vacuum job = %+v, want minute 10, overlap allowed and the wrapper in use", vacuum)
	}
	if !r.Settings.APIOnNetwork || r.Settings.Elasticsearch != "http://es:9200" {
		t.Errorf("settings = %+v, want APIWS and Elasticsearch at http://es:9200", r.Settings)
	}
	if m := r.Maintenance; m.Global || len(m.Machines) != 2 || m.Machines[0] != "server01.example.com" {
		t.Errorf("maintenance = %+v, want two machines starting with server01, not global", m)
	}
}

func mustFindJob(t *testing.T, r *Result, name string) *model.Job {
	t.Helper()
	for _, j := range r.Jobs {
		if j.Name == name {
			return j
		}
	}
	t.Fatalf("no job %s in\n%s", name, r)
	return nil
}

// Legacy files may name the Python Saltpeter's wrapper, which would exit immediately if it were started.
func TestPythonWrapperPathIsIgnored(t *testing.T) {
	r := loadYAML("saltpeter_config: {default_wrapper_path: /usr/local/bin/sp_wrapper.py}\n" +
		"a: {schedule: '@daily', command: x, targets: y}\n" +
		"b: {schedule: '@daily', command: x, targets: y, wrapper_path: /opt/w.py}\n")
	for _, name := range []string{"a", "b"} {
		if got := mustFindJob(t, r, name).WrapperPath; got != defaultWrapperPath {
			t.Errorf("%s: WrapperPath = %s, want the default", name, got)
		}
	}
	if r.Counts.Warnings != 2 || !r.OK() {
		t.Errorf("got %s, want 2 warnings and no errors", r)
	}
}
