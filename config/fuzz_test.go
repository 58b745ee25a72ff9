package config

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/model/cronexpr"
)

// For any input, loading must return, report valid positions, and accept only jobs that can be scheduled and stored.
func FuzzLoad(f *testing.F) {
	paths, err := filepath.Glob("testdata/*/*.yaml")
	if err != nil {
		f.Fatal(err)
	}
	for _, p := range paths {
		data, err := os.ReadFile(p)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(data)
	}
	f.Add([]byte("j: &j\n  <<: *j\n  schedule: '@daily'\n"))
	f.Add([]byte("a: [\n  *\n"))
	f.Fuzz(func(t *testing.T, data []byte) {
		r := new(parseCache).load([]File{{"x.yaml", data}}, nil)
		for _, p := range r.Diagnostics {
			if p.Message == "" || p.Level == "" || (p.Source != "" && (p.Col < 1 || p.Col > len(p.Source)+1)) {
				t.Errorf("problem = %+v, want a message, a level and a column within its line", p)
			}
		}
		_ = r.String()
		if r.OK() {
			for _, j := range r.Jobs {
				assertValidJob(t, j)
			}
		}
	})
}

// assertValidJob checks that an accepted job meets the assumptions of the other packages.
func assertValidJob(t *testing.T, j *model.Job) {
	t.Helper()
	if err := cronexpr.CompileCached(&j.Schedule).Err(); err != nil {
		t.Errorf("job %s has an invalid schedule: %v", j.Name, err)
	}
	if err := model.CheckJobName(j.Name); err != nil {
		t.Error(err)
	}
	b, err := j.Encode()
	if err != nil || !json.Valid(j.AsWritten) {
		t.Errorf("job %s: err = %v, Written = %s; want no error and valid JSON", j.Name, err, j.AsWritten)
	}
	if roundTripped, err := model.DecodeJob(b); err != nil || roundTripped.Name != j.Name {
		t.Errorf("job %s does not survive an encoding round trip: %v", j.Name, err)
	}
	if strings.TrimSpace(j.Command) == "" || len(j.Targets) == 0 {
		t.Errorf("%s has no command or no targets", j.Name)
	}
}

// BenchmarkLoad loads 10,000 jobs in 100 files.
func BenchmarkLoad(b *testing.B) {
	files := make([]File, 100)
	size := 0
	for i := range files {
		var text strings.Builder
		for k := range 100 {
			fmt.Fprintf(&text,
				"job_%d_%d:\n  min: '%d'\n  hour: '*/2'\n  dom: '*'\n  mon: '*'\n  dow: 1-5\n"+
					"  command: '/usr/bin/work --part %d'\n"+
					"  user: root\n  cwd: /\n  targets: 'web%d*'\n  target_type: glob\n  timeout: 600\n"+
					"  env: {PART: %d, MODE: full}\n", i, k, k%60, k, i, k)
		}
		files[i] = File{fmt.Sprintf("f%03d.yaml", i), []byte(text.String())}
		size += text.Len()
	}
	b.SetBytes(int64(size))
	b.ReportAllocs()
	for b.Loop() {
		if r := new(parseCache).load(files, nil); !r.OK() || len(r.Jobs) != 10_000 {
			b.Fatal(r.Summary())
		}
	}
}
