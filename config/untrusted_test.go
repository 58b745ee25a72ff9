package config

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"testing"
)

// repeatNumbered joins n copies of format, each with its own number.
func repeatNumbered(format string, n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, format, i)
	}
	return b.String()
}

func TestUntrustedFilesGetFewMessagesAndTheSameVerdict(t *testing.T) {
	const n = 6000
	harmless := repeatNumbered("j%d: {schedule: never, targets: a, command: 'dump | gzip; rm a'}\n", n)
	for name, text := range map[string]string{
		"errors in jobs":          repeatNumbered("j%d: {schedule: x, targets: a, command: c}\n", n),
		"errors at the top level": repeatNumbered("j%d: 1\n", n),
		"ignored entries":         repeatNumbered("j%d: {x: 1}\n", n),
		"only remarks":            harmless,
		"an error after remarks":  harmless + "z: {schedule: x, targets: a, command: c}\n",
		"a typo after remarks":    harmless + "z: {schedule: never, targets: a, command: c, timeot: 5}\n",
	} {
		t.Run(name, func(t *testing.T) {
			files := []File{{"a.yaml", []byte(text)}}

			got, full := ParseUntrusted(t.Context(), files), Parse(files)

			if len(got.Diagnostics) > n/3 || !strings.Contains(got.String(), "further problems are not shown") {
				t.Errorf("got %d of %d problems, want fewer and a notice", len(got.Diagnostics), len(full.Diagnostics))
			}
			if got.OK() != full.OK() || (got.OK() && len(got.Jobs) != len(full.Jobs)) {
				t.Errorf("got %s, want the verdict of %s", got.Summary(), full.Summary())
			}
			got.TreatIgnoredAsErrors()
			full.TreatIgnoredAsErrors()
			if got.OK() != full.OK() {
				t.Errorf("a strict check passes: %v, want %v", got.OK(), full.OK())
			}
		})
	}
}

func TestUntrustedFilesShareOneLimitOnExpansion(t *testing.T) {
	var files []File
	for i := range 100 {
		job := "j%d: &j {schedule: never, targets: a, command: c, notes: " + strings.Repeat("x", 7000) + "}\n"
		text := fmt.Sprintf(job, i) + repeatNumbered("j"+strconv.Itoa(i)+"-%d: *j\n", 400)
		files = append(files, File{fmt.Sprint(i, ".yaml"), []byte(text)})
	}

	r := ParseUntrusted(t.Context(), files)

	if r.Counts.Errors != 1 || len(r.Jobs) > 20_000 || !strings.Contains(r.String(), "expand to more than 256") {
		t.Errorf("read %d jobs: %s", len(r.Jobs), r.Summary())
	}
}

func TestUntrustedFileMayEndWithWhatItsJobsNeed(t *testing.T) {
	for job, end := range map[string]string{
		"schedule: '@daily', except: days": "saltpeter_config: {calendars: {days: [1 jan]}}",
		"after: last":                      "last: {schedule: never, targets: a, command: c}",
	} {
		text := repeatNumbered("j%d: {targets: a, command: c, "+job+"}\n", 8000) + end

		if r := ParseUntrusted(t.Context(), []File{{"a.yaml", []byte(text)}}); !r.OK() || len(r.Jobs) < 8000 {
			t.Errorf("%s: got %s", job, r.Summary())
		}
	}
}

func TestUntrustedFaultyFileIsNotReadToItsEnd(t *testing.T) {
	for name, text := range map[string]string{
		"many errors": repeatNumbered("j%d: {schedule: x, targets: a, command: c}\n", 200_000),
		"many values": "j: [" + strings.Repeat("a,", 4_000_000) + "]",
	} {
		files := []File{{"a.yaml", []byte(text)}}
		var r *Result

		allocations := testing.AllocsPerRun(1, func() { r = ParseUntrusted(t.Context(), files) })

		if r.OK() || allocations > 1_000_000 {
			t.Errorf("%s: got %s after %.0f allocations", name, r.Summary(), allocations)
		}
	}
}

// The two layouts should take about the same time.
func BenchmarkLoadJSON(b *testing.B) {
	const job = `"j%d": {"targets": "a", "command": "test ! -e \"/café\"", "schedule": "@daily"},`
	for name, separator := range map[string]string{"many lines": "\n", "one line": " "} {
		text := "{" + repeatNumbered(job+separator, 10_000) + `"saltpeter_config": {}}`
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if r := loadYAML(text); !r.OK() {
					b.Fatal(r.Summary())
				}
			}
		})
	}
}

func TestParseStopsWhenNobodyWaits(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	files := []File{{"a.yaml", []byte("j: {schedule: never, targets: a, command: b}")}}

	if got := len(ParseUntrusted(ctx, files).Jobs) + len(ParseContext(ctx, files).Jobs); got != 0 {
		t.Errorf("%d jobs were read, want none", got)
	}
}

func TestUntrustedFilesGetNoSlowCheckOfDefault(t *testing.T) {
	for size, isChecked := range map[int]bool{10: true, 50_000: false} {
		text := "j: {schedule: never, targets: a, command: b, parameters: {N: 'x{1000}'}, env: {N: " +
			strings.Repeat("a", size) + "}}"
		if r := ParseUntrusted(t.Context(), []File{{"a.yaml", []byte(text)}}); r.OK() == isChecked {
			t.Errorf("a wrong default of %d bytes: %v", size, r.Diagnostics)
		}
	}
}
