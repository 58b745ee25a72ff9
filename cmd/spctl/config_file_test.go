package main

import (
	"strings"
	"testing"
)

func TestConfigCheckReadsAnyNamedFile(t *testing.T) {
	const job = "a: {schedule: never, targets: m, command: x}\n"
	for _, tc := range []struct {
		name, file, text string
		code             int
		want             string
	}{
		{"hidden and broken", ".hidden.yaml", "a: [\n", exitInvalidConfig, ".hidden.yaml:"},
		{"hidden with a job", ".hidden.yaml", "b: {after: a, targets: m, command: x}\n", 0, "2 jobs in 2 files"},
		{"new version of a file", "__salt.tmp.x1", job, 0, "1 job in 1 file: no problems"},
		{"invalid new version", "__salt.tmp.x1", job + job, exitInvalidConfig, "__salt.tmp.x1:2:1: error"},
		{"empty", "__salt.tmp.x1", "", exitInvalidConfig, "empty"},
		{"mistaken extension", "more.yml", job, 8, "rename it to more.yaml"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			mustWriteFile(t, "jobs.yaml", job)
			mustWriteFile(t, tc.file, tc.text)

			code, out, errs := runSpctl(t.Context(), nil, "", nil, "config", "check", tc.file)

			if code != tc.code || !strings.Contains(out, tc.want) {
				t.Errorf("exit %d, want %d and %q:\n%s%s", code, tc.code, tc.want, out, errs)
			}
		})
	}
}
