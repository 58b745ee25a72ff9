package wrapper

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter"
)

func TestFindSecrets(t *testing.T) {
	dir := t.TempDir()
	put := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	put("salt-call", "#!/bin/sh\ncase \"$*\" in *' pillar.item a:b') echo '{\"local\": {\"a:b\": \"from pillar\"}}';; *' pillar.item n') echo '{\"local\": {\"n\": 12345678}}';; *) exit 1;; esac\n")
	if err := os.Chmod(filepath.Join(dir, "salt-call"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	env := put("env", "# x\nexport A='one two'\r\nB=\"2\"\nA=last one\n")
	for _, c := range []struct {
		secret    saltpeter.Secret
		want, err string
	}{
		{saltpeter.Secret{File: put("plain", "hunter22\n")}, "hunter22", ""},
		{saltpeter.Secret{File: put("windows", "line 1\r\nline 2\r\n")}, "line 1\r\nline 2", ""},
		{saltpeter.Secret{File: put("empty", "\n")}, "", "secret A: " + dir + "/empty: is empty"},
		{saltpeter.Secret{File: dir + "/none"}, "", "secret A: " + dir + "/none: no such file or directory"},
		{saltpeter.Secret{File: put("nul", "a\x00b")}, "", "NUL"},
		{saltpeter.Secret{EnvFile: env}, "last one", ""},
		{saltpeter.Secret{EnvFile: put("other", "AA=1\n")}, "", "has no line A="},
		{saltpeter.Secret{Pillar: "a:b"}, "from pillar", ""},
		{saltpeter.Secret{Pillar: "n"}, "12345678", ""},
		{saltpeter.Secret{Pillar: "a:c"}, "", "ask for the pillar"},
	} {
		got, err := findSecrets(t.Context(), map[string]saltpeter.Secret{"A": c.secret}, "")
		if c.err != "" && (err == nil || !strings.Contains(err.Error(), c.err)) || c.err == "" && (err != nil || got["A"] != c.want) {
			t.Errorf("%+v gives %q, %v; want %q, %q", c.secret, got["A"], err, c.want, c.err)
		}
	}
}
