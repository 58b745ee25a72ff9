package sample

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/config"
)

// A sample job must never run a real program, even on a host that has Salt.
func TestJobsCallOnlySimulatedPrograms(t *testing.T) {
	const programDir = `/tmp/an "odd" name: #1/programs`
	dir := t.TempDir()
	if err := WriteConfig(dir, HostSettings{
		Zone: "UTC", Wrapper: "/wrapper", WrapperLogDir: "/log", ProgramDir: programDir,
		WebhookURL: "http://127.0.0.1/",
	}); err != nil {
		t.Fatal(err)
	}
	files := config.Load(dir)
	if len(files.Diagnostics) > 0 || len(files.Jobs) != 32 || len(files.Settings.LocalMinions) != 20 {
		t.Fatalf("%d machines, %s; want 20 machines and 32 jobs without problems",
			len(files.Settings.LocalMinions), files)
	}
	for _, job := range files.Jobs {
		commands := []string{job.Command}
		if job.Reboot != nil {
			commands = append(commands, job.Reboot.If, job.Reboot.Command, job.Reboot.Check)
		}
		for _, command := range commands {
			program, _, _ := strings.Cut(command, " ")
			if !slices.Contains(ProgramNames(), program) || strings.ContainsAny(command, ";|&<>`(\n") {
				t.Errorf("%s runs %q, want one simulated program", job.Name, command)
			}
		}
		if job.Function != "" && job.Env["PATH"] != programDir {
			t.Errorf("%s has PATH %q, want only %q", job.Name, job.Env["PATH"], programDir)
		}
		if job.Description == "" {
			t.Errorf("%s has no description", job.Name)
		}
	}
}

// A run that a visitor starts would otherwise wait for a boot that never comes.
func TestRunningDemoNeedsNoReboot(t *testing.T) {
	now := time.Now()

	got := SimulatedProgramCall{Program: "has-new-kernel", Time: now, DemoStart: now}.Simulate()

	if got.ExitCode != 1 {
		t.Errorf("exit code = %d, want 1", got.ExitCode)
	}
}

func TestLocalZone(t *testing.T) {
	dir := t.TempDir()
	zoneFile := filepath.Join(dir, "zoneinfo/Asia/Tokyo")
	if err := os.MkdirAll(zoneFile, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(zoneFile, dir+"/localtime"); err != nil {
		t.Fatal(err)
	}
	for tz, want := range map[string]string{
		"America/St_Johns":           "America/St_Johns",
		":Europe/Zurich":             "Europe/Zurich",
		":" + dir + "/localtime":     "Asia/Tokyo",
		"":                           "UTC",
		"Etc/UTC":                    "UTC",
		"CET-1CEST,M3.5.0,M10.5.0/3": "UTC",
		"Local":                      "UTC",
		dir + "/missing":             "UTC",
	} {
		t.Setenv("TZ", tz)
		if got := LocalZone(); got != want {
			t.Errorf("LocalZone() with TZ=%s = %s, want %s", tz, got, want)
		}
	}
}
