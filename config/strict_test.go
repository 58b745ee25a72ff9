package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRejectIgnored(t *testing.T) {
	const keys = "schedule: never, targets: m, command: x"
	for _, tt := range []struct {
		name, file, text string
		isRejected       bool
	}{
		{"unknown key", "b.yaml", "b: {" + keys + ", usr: u}", true},
		{"repeated key", "b.yaml", "b: {" + keys + ", user: u, user: v}", true},
		{"empty key", "b.yaml", "b: {" + keys + ", user: }", true},
		{"no schedule", "b.yaml", "b: {shedule: never, targets: m, command: x}", true},
		{"two typos", "b.yaml", "b: {shedule: never, tagets: m, command: x}", true},
		{"typos beside an alias", "b.yaml", "t: {env: &e {A: b}}\nb: {shedule: never, env: *e}", true},
		{"unknown setting", "b.yaml", "saltpeter_config: {histry_age: 9d}", true},
		{"empty setting", "b.yaml", "saltpeter_config: {api_tls_cert: }", true},
		{"invalid public_url", "b.yaml", "saltpeter_config: {public_url: example.org}", true},
		{"maintenance of no job", "b.yaml", "saltpeter_maintenance: {jobs: [c]}", true},
		{"wrong extension", "b.yml", "b: {" + keys + "}", true},
		{"subdirectory", "team/b.yaml", "b: {" + keys + "}", true},
		{"job in a hidden file", ".b.yaml", "b: {" + keys + ", usr: u}", true},
		{"merged template", "b.yaml", "t: &t {targets: m, command: x}\nb: {<<: *t, schedule: never}", false},
		{"nested anchor", "b.yaml", "t: {env: &e {A: b}}\nb: {" + keys + ", env: *e}", false},
		{"other warning", "b.yaml", "saltpeter_config: {history_age: 2h}", false},
		{"other tool", ".pre-commit-config.yaml", "repos: [{repo: local}]", false},
		{"hidden directory", ".github/ci.yaml", "on: push", false},
		{"readme", "README.md", "Jobs", false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir := t.TempDir()
			for name, text := range map[string]string{"a.yaml": "a: {" + keys + "}", tt.file: tt.text} {
				path := filepath.Join(dir, name)
				os.MkdirAll(filepath.Dir(path), 0o700)
				if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			result := Load(dir)
			wasValid := result.OK()

			result.TreatIgnoredAsErrors()

			if !wasValid || result.OK() == tt.isRejected {
				t.Errorf("valid before: %t, after: %t\n%s", wasValid, result.OK(), result)
			}
		})
	}
}

func TestBrokenHiddenFileIsAnError(t *testing.T) {
	for _, text := range []string{"- b: {targets: m, command: x}", "saltpeter_maintnance: {global: true}"} {
		t.Run(text, func(t *testing.T) {
			files := []File{{"a.yaml", []byte("saltpeter_config: {}")}, {".b.yaml", []byte(text)}}

			if Parse(files).OK() {
				t.Error("the file was skipped, which would remove what it defines")
			}
		})
	}
}

func TestParseUntrustedLooksUpNoPath(t *testing.T) {
	path := filepath.Join(t.TempDir(), "url")
	os.WriteFile(path, []byte("x"), 0o600)
	os.Chmod(path, 0o644)
	files := []File{{Name: "a.yaml", Data: []byte("saltpeter_notify: {ops: {webhook_file: " + path + "}}")}}

	trusted, untrusted := Parse(files).String(), ParseUntrusted(t.Context(), files).String()

	if !strings.Contains(trusted, "chmod") || strings.Contains(untrusted, "chmod") {
		t.Errorf("want the file's mode only in the first:\n%s\n%s", trusted, untrusted)
	}
}
