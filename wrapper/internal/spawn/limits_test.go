package spawn

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

// Limits and secrets must apply both with ptrace and with a child. The spec's Command is only a notice for older
// wrappers, so Script must run instead.
func TestPrepareAppliesLimitsAndSecrets(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte("swordfish\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	spec := &model.CommandSpec{
		Command: model.TooOldCommand,
		Script:  `ulimit -n; ulimit -c; test "$PASSWORD" = swordfish && echo "it is $PASSWORD"`,
		Secrets: map[string]model.Secret{"PASSWORD": {File: file}},
		Limits:  model.Limits{"nofile": 77, "core": 0},
	}
	for name, executor := range map[string]*LocalExecutor{
		"held":  {usePtrace: true, ChildCommand: selfReexecCommand(), Env: os.Environ()},
		"child": {ChildCommand: selfReexecCommand(), Env: os.Environ()},
	} {
		if got, err := runAndReadOutput(t, executor, spec); err != nil || got != "77\n0\nit is ***\n" {
			t.Errorf("%s: output = %q, %v, want the limits applied and the secret masked", name, got, err)
		}
		for limit, want := range map[string]string{"magic": "not known", model.LimitMemory: "need systemd"} {
			if _, err := os.Stat(systemdDir); err == nil && limit == model.LimitMemory {
				continue
			}
			limited := &model.CommandSpec{Script: "echo ran", Limits: model.Limits{limit: 1 << 30}}
			got, err := runAndReadOutput(t, executor, limited)
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s with limit %s: got %q, %v, want an error explaining the limit", name, limit, got, err)
			}
		}
	}
}

func TestMemoryLimitsDoNotCrashHelper(t *testing.T) {
	spec := newSpec("ulimit -Hv; ulimit -Sd")
	spec.Limits = model.Limits{"as": 30 << 20, "data": 10 << 20}
	spec.Env = map[string]string{}
	for _, name := range "ABCDEFGHIJ" { // makes the helper allocate memory for the exec
		spec.Env[string(name)] = strings.Repeat("x", 100_000)
	}

	for range 10 {
		if got, err := runAndReadOutput(t, newTestExecutor(), spec); got != "30720\n10240\n" {
			t.Fatalf("output = %.100q, %.100v, want both limits", got, err)
		}
	}
}

func TestCommandUnitName(t *testing.T) {
	const want = "sp_command-d_a_1_2_x_1798020759-42.scope"
	if got := commandUnitName("día 1/2@x_1798020759", 42); got != want {
		t.Errorf("unit name = %s, want %s", got, want)
	}
	got := commandUnitName(strings.Repeat("x", 300)+"_17", 42)
	if len(got) > 255 || !strings.HasSuffix(got, "x_17-42.scope") {
		t.Errorf("unit name %s has %d bytes, want at most 255 with the suffix kept", got, len(got))
	}
}

// A limit counts only if the kernel enforces it, even if systemd accepted it.
func TestControllerEnforced(t *testing.T) {
	root := t.TempDir()
	dir := filepath.Join(root, "system.slice", "u.scope")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "memory.max"), []byte("1"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		cgroups, controller string
		want                bool
	}{
		{"0::/system.slice/u.scope\n", "memory", true},
		{"0::/system.slice/u.scope\n", "cpu", false},
		{"4:memory:/system.slice/u.scope\n1:name=systemd:/system.slice/u.scope\n", "memory", true},
		{"3:cpu,cpuacct:/system.slice/u.scope\n0::/x\n", "cpu", true},
		{"4:memory:/\n1:name=systemd:/system.slice/u.scope\n0::/elsewhere/u.scope\n", "memory", false},
	} {
		if got := isCgroupLimitEnforced(tt.cgroups, "u.scope", tt.controller, root); got != tt.want {
			t.Errorf("controller %s in %q: enforced = %v, want the opposite", tt.controller, tt.cgroups, got)
		}
	}
}
