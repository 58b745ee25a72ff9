package spawn

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/syscollective/saltpeter/internal/model"
)

// assertSecret checks the value that readSecrets returns for a secret named A, or its error if wantErr is set.
func assertSecret(t *testing.T, secret model.Secret, want, wantErr string) {
	t.Helper()
	got, _, err := readSecrets(t.Context(), map[string]model.Secret{"A": secret}, SaltMinion{})
	if wantErr == "" {
		if err != nil || got["A"] != want {
			t.Errorf("%+v: got %.50q, %v; want %.50q", secret, got["A"], err, want)
		}
		return
	}
	if err == nil || !strings.HasPrefix(err.Error(), "secret A: ") || !strings.Contains(err.Error(), wantErr) {
		t.Errorf("%+v: got %.50q, %v; want the error %q", secret, got["A"], err, wantErr)
	} else if strings.Contains(err.Error(), "hunter") {
		t.Errorf("%+v: the error contains the secret value: %v", secret, err)
	}
}

func TestReadSecretsFromFiles(t *testing.T) {
	dir := t.TempDir()
	writeFile := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	pipe, link := filepath.Join(dir, "pipe"), filepath.Join(dir, "link")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink("plain", link); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		secret    model.Secret
		want, err string
	}{
		{model.Secret{File: writeFile("plain", "hunter22\n")}, "hunter22", ""},
		{model.Secret{File: link}, "hunter22", ""},
		{model.Secret{File: writeFile("windows", "\ufeffline 1\r\nline 2\r\n")}, "line 1\r\nline 2", ""},
		{model.Secret{File: writeFile("empty", "\ufeff\n")}, "", dir + "/empty: is empty"},
		{model.Secret{File: dir + "/none"}, "", "A: " + dir + "/none: no such file or directory"},
		{model.Secret{File: writeFile("nul", "hunter\x00b")}, "", "NUL"},
		{model.Secret{File: writeFile("huge", strings.Repeat("x", maxSecretFileSize+1))}, "", "larger than 1 MiB"},
		{model.Secret{File: pipe}, "", pipe + ": is not a regular file"},
		{model.Secret{File: os.DevNull}, "", "is not a regular file"},
		{model.Secret{EnvFile: pipe}, "", "is not a regular file"},
		{model.Secret{EnvFile: writeFile("env", "\ufeffA=\"hunter\\$2\" # new\r\nB=2\r\n")}, "hunter$2", ""},
		{model.Secret{EnvFile: writeFile("words", "\ufeffA=hunter two\r\n")}, "hunter two", ""},
		{model.Secret{EnvFile: writeFile("command", "\nA=$(hunter)\n")}, "", dir + "/command: line 2: "},
		{model.Secret{EnvFile: writeFile("other", "AA=1\n")}, "", "has no line A="},
	} {
		assertSecret(t, tt.secret, tt.want, tt.err)
	}
}

func TestValidateVariableMatchesKernelLimit(t *testing.T) {
	longest := strings.Repeat("x", maxVariableSize-len("KEY=\x00"))
	for value, fits := range map[string]bool{longest: true, longest + "x": false} {
		_, err := runAndReadOutput(t, newTestExecutor(), &model.CommandSpec{
			Command: ":", Env: map[string]string{"KEY": value},
		})
		if checkErr := validateEnvVariable("KEY", value); (err == nil) != fits || (checkErr == nil) != fits {
			t.Errorf("%d bytes: start = %v, validation = %v, want both to succeed only if it fits",
				len(value), err, checkErr)
		}
	}
}

// installFakeSaltCall puts a salt-call that runs script at the front of PATH. The real one is tested in
// integration/salt.
func installFakeSaltCall(t *testing.T, script string) {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "salt-call"), []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

func TestReadSecretsFromPillar(t *testing.T) {
	for _, tt := range []struct{ script, want, err string }{
		{`echo noise; echo '{"values": ["hunter22"]}' >&3`, "hunter22", ""},
		{`echo '{"values": [12345678901234567890]}' >&3`, "12345678901234567890", ""},
		{`[ "$1" = --no-return-event ] && echo '{"values": [true]}' >&3`, "true", ""},
		{`echo '{"values": [null]}' >&3`, "", "has no text at a:b"},
		{`echo '{"values": ["**********"]}' >&3`, "", "Salt's mask at a:b"},
		{`echo '{"values": ["hunter22"], "failed": true}' >&3`, "", "pillar has errors"},
		{`printf %s '{"values": ["hunter\u0000"]}' >&3`, "", "NUL"},
		{`echo '{"values": ["` + strings.Repeat("0", 32*os.Getpagesize()) + `"]}' >&3`, "", "too long for an env"},
		{`echo '{"values": []}' >&3`, "", "no valid answer"},
		{`echo hunter22 >&3`, "", "no valid answer"},
		{`printf '"' >&3; tr '\0' x </dev/zero >&3`, "", "ask for the pillar"},
		{`echo hunter22 >&2; exit 1`, "", "exit status 1"},
	} {
		installFakeSaltCall(t, tt.script)
		assertSecret(t, model.Secret{Pillar: "a:b"}, tt.want, tt.err)
	}
}

func TestCallUntilContextDoneLeavesHungRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), model.MaxExecWithin)
		defer cancel()
		_, err := callUntilContextDone(ctx, func() (string, error) {
			<-t.Context().Done()
			return "late", nil
		})
		if err == nil {
			t.Error("a hung read returned no error")
		}
	})
}
