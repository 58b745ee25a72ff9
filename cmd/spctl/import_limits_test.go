package main

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/syscollective/saltpeter/cmd/spctl/internal/crontab"
	"github.com/syscollective/saltpeter/config"
)

func TestImportCrontabSkipsPipeInDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	mustWriteFile(t, "tidy", "@daily root tidy\n")
	if err := syscall.Mkfifo("pipe", 0o600); err != nil {
		t.Fatal(err)
	}

	code, out, errs := runSpctl(t.Context(), nil, "", nil, "import", "crontab", ".")

	if code != 0 || !strings.Contains(out, "tidy:") || !strings.Contains(errs, "pipe: is not a regular file") {
		t.Errorf("exit %d, want 0, one job and a note about the pipe:\n%s%s", code, out, errs)
	}
}

func TestImportCrontabRefusesOversizedFile(t *testing.T) {
	t.Chdir(t.TempDir())
	mustWriteFile(t, "tab", strings.Repeat("\n", crontab.MaxFileBytes+1))

	code, _, errs := runSpctl(t.Context(), nil, "", nil, "import", "crontab", "tab")

	if code != exitFailed || !strings.Contains(errs, "tab has more than 16") {
		t.Errorf("exit %d, want 1 and the size limit: %s", code, errs)
	}
}

func TestImportCrontabLeavesOutInvalidJob(t *testing.T) {
	t.Chdir(t.TempDir())
	mustWriteFile(t, "tab", "@daily root good\n@daily root bad "+strings.Repeat("x", 120_000)+"\n")

	code, out, errs := runSpctl(t.Context(), nil, "", nil, "import", "crontab", "tab")

	result := config.Parse([]config.File{{Name: "tab.yaml", Data: []byte(out)}})
	if code != 0 || !result.OK() || !strings.Contains(errs, "left out: tab:2: would be an invalid job") ||
		!strings.Contains(errs, "1 job from 1 crontab; 1 line left out") {
		t.Errorf("exit %d, want 0 and only the valid job: %s\n%.300s", code, errs, result)
	}
}

func TestImportKeepsDirectoryValid(t *testing.T) {
	t.Chdir(t.TempDir())
	mustWriteFile(t, "settings.yaml", "saltpeter_config: {launcher: local}\n")
	mustWriteFile(t, "pillar.sls", "schedule: {j: {function: cmd.run, args: [date], hours: 1}}\n")

	code, _, errs := runSpctl(t.Context(), nil, "", nil, "import", "salt", "--write", ".", "G@os:Debian=pillar.sls")

	if result := config.Load("."); code != exitInvalidConfig || !result.OK() {
		t.Errorf("exit %d, want 8 and nothing written: %s\n%s", code, errs, result)
	}
}

func TestImportAvoidsNameOfInvalidJob(t *testing.T) {
	t.Chdir(t.TempDir())
	mustWriteFile(t, "old.yaml", "tidy: {schedule: soon, targets: a, command: b}\n")
	mustWriteFile(t, "tab", "@daily root tidy\n")

	code, _, errs := runSpctl(t.Context(), nil, "", nil, "import", "crontab", "--write", ".", "tab")

	if text, _ := os.ReadFile("tab.yaml"); code != 0 || !strings.Contains(string(text), "tidy-2:") {
		t.Errorf("exit %d, want 0 and the job tidy-2: %s\n%s", code, errs, text)
	}
}
