package local

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// Commands must not inherit the node's own secrets and settings.
func TestPublishWithholdsNodeSecrets(t *testing.T) {
	base := t.TempDir()
	script := filepath.Join(base, "wrapper")
	if err := os.WriteFile(script, []byte("#!/bin/sh\nenv > "+base+"/env\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	settings := model.Settings{SaltAPI: []model.SaltAPI{{PasswordFile: "/f"}, {PasswordEnv: "SALT_PASSWORD"}}}
	for _, name := range []string{"SALT_PASSWORD", "SALT_PASSWORDS", "SALTPETER_KEY_FILE"} {
		t.Setenv(name, "hush")
	}
	l := New(Options{
		StateBaseDir:  base,
		ClusterID:     "c",
		Machines:      func() []string { return []string{"a"} },
		GatewayURLs:   func(*model.Job) []string { return nil },
		Secrets:       func(model.LaunchID) (string, string, error) { return "tok", "pin", nil },
		MachineKey:    fixedMachineKey,
		SecretEnvVars: settings.SecretVariables(),
	})
	launch := &model.Launch{ID: 1, Machines: []string{"a"}}
	if err := l.Publish(t.Context(), launch, &model.Job{WrapperPath: script}, time.Minute); err != nil {
		t.Fatal(err)
	}
	env, err := os.ReadFile(base + "/env")
	if text := "\n" + string(env); err != nil || strings.Contains(text, "\nSALT_PASSWORD=") ||
		strings.Contains(text, "\nSALTPETER_") || !strings.Contains(text, "\nSALT_PASSWORDS=hush\n") {
		t.Errorf("error %v, environment %s; want the node's secrets removed and SALT_PASSWORDS kept", err, env)
	}
}
