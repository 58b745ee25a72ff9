package config

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
)

// assertLoadFailsAndRecovers loads two files and calls fail while the second file's job is being read. It checks that
// the result contains want, and that the next load succeeds.
func assertLoadFailsAndRecovers(t *testing.T, fail func(), want string) {
	t.Helper()
	job := ": {schedule: '@daily', targets: a, command: c}\n"
	files := []File{{"a.yaml", []byte("a" + job)}, {"b.yaml", []byte("b" + job)}}
	firstCall := make(chan bool, 1)
	firstCall <- true
	close(firstCall)
	cache := &parseCache{progress: func(percent int) {
		if percent == 100 && <-firstCall {
			fail()
		}
	}}
	r := cache.load(files, nil)
	if r.OK() || r.IsMaintenanceComplete || len(r.Jobs) > 0 || !strings.Contains(r.String(), want) {
		t.Errorf("got %s, want a failed load with no jobs and the error %q", r, want)
	}
	if again := cache.load(files, nil); !again.OK() || len(again.Jobs) != 2 || again.Digest != r.Digest {
		t.Errorf("next load = %s, want 2 valid jobs and the same digest", again)
	}
}

func TestLoadSurvivesPanic(t *testing.T) {
	assertLoadFailsAndRecovers(t, func() { panic("boom") },
		"b.yaml: error: internal error while reading the file: boom")
}

func TestLoadTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		defer close(release)
		const want = "b.yaml: error: loading the configuration timed out in this file after 2m"
		assertLoadFailsAndRecovers(t, func() { <-release }, want)
	})
}

func TestReportLimitsRepeatedProblems(t *testing.T) {
	for _, key := range []string{"except", "uses"} {
		var items []string
		for i := range 100 {
			items = append(items, fmt.Sprintf("wrong%d", i))
		}
		r := loadYAML(jobYAML(key + ": [" + strings.Join(items, ", ") + "]"))
		if r.Counts.Errors != maxDiagnosticsPerKey+1 ||
			!strings.Contains(r.String(), key+": 95 more problems not shown") {
			t.Errorf("%s: want the errors capped, with 95 more not shown; got %s", key, r)
		}
	}
}

func TestLoadRejectsOversizedValueEarly(t *testing.T) {
	anchors := "{A0: &a0 [x,x,x,x,x,x,x,x,x]"
	for i := 1; i < 7; i++ {
		anchors += fmt.Sprintf(", A%d: &a%d [%s]", i, i, strings.Repeat(fmt.Sprintf("*a%d,", i-1), 9))
	}
	anchors += "}"
	for text, want := range map[string]string{
		jobYAML("env: " + anchors):     "the job is too large: more than",
		"saltpeter_config: " + anchors: "the settings are too large: more than",
	} {
		if r := loadYAML(text); len(r.Diagnostics) != 1 || !strings.Contains(r.String(), want) {
			t.Errorf("got %s, want one problem with %q", r, want)
		}
	}
}

func TestByteOffsetsInLongLines(t *testing.T) {
	src := newSourceFile("a.yaml", strings.Repeat("aé", maxShownLineLen)+"\n\n"+strings.Repeat("€b", 256))
	for i, line := range src.lines {
		for _, chars := range []int{3, 3, 500, 7, -1, 10 * maxShownLineLen, 8} {
			if got, want := src.byteOffsetOfChar(i+1, chars), byteOffset(line, chars); got != want {
				t.Errorf("byte offset of character %d = %d, want %d", chars, got, want)
			}
		}
	}
}
