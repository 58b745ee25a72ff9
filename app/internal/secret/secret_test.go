package secret

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRead(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	if _, err := Read("password", file, ""); err == nil || strings.Contains(err.Error(), file) ||
		!strings.Contains(err.Error(), "password_file") {
		t.Error(err)
	}
	for text, want := range map[string]string{" a b \n": " a b ", "x\r\n": "x", "\n": ""} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := Read("password", file, ""); got != want || (err == nil) != (want != "") {
			t.Errorf("Read of a file containing %q: unexpected result %q, %v", text, got, err)
		}
	}
	t.Setenv("ENDPOINT_PASSWORD", "z")
	if got, err := Read("password", "", "ENDPOINT_PASSWORD"); got != "z" || err != nil {
		t.Error(got, err)
	}
	if _, err := Read("password", "", "NO_SUCH_PASSWORD"); err == nil {
		t.Error("Read of an unset environment variable succeeded")
	}
}
