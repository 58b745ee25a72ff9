package main

import (
	"encoding/json"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/apitest"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/internal/model"
)

// serveWithAuth serves n with token authentication. It returns the address of its network port, and that of a second
// server that acts as its unix socket.
func serveWithAuth(t *testing.T, n *apitest.Node) (port, socket string) {
	t.Helper()
	n.Configure(func(s *model.Settings) { s.Auth = "token" })
	s, err := server.New(server.Config{Node: n, Now: n.Now, Socket: "/run/saltpeter/admin.sock"})
	if err != nil {
		t.Fatal(err)
	}
	portServer := httptest.NewServer(s.Handler(server.OriginNetwork))
	socketServer := httptest.NewServer(s.Handler(server.OriginSocket))
	t.Cleanup(portServer.Close)
	t.Cleanup(socketServer.Close)
	return portServer.URL, socketServer.URL
}

func TestTokenCommands(t *testing.T) {
	n := apitest.SampleNode()
	port, socket := serveWithAuth(t, n)
	runWithToken := func(addr, token string, args ...string) (int, string, string) {
		return runSpctl(t.Context(), n, addr, map[string]string{"SPCTL_TOKEN": token}, args...)
	}
	code, secret, errs := runWithToken(socket, "", "token", "create", "ci", "--role", "viewer", "--expires", "90d")
	secret = strings.TrimSuffix(secret, "\n")
	if code != 0 || !api.IsSecret(secret) ||
		errs != "token ci, role viewer, until 2027-02-21 07:05:00 UTC; it is not shown again:\n" {
		t.Fatalf("create: exit %d, stdout %q, stderr %q; want exit 0, a secret and its summary", code, secret, errs)
	}
	code, out, errs := runWithToken(socket, "", "token", "create", "boss", "--role", "admin", "-o", "json")
	var admin api.Token
	if err := json.Unmarshal([]byte(out), &admin); err != nil || code != 0 || errs != "" ||
		!api.IsSecret(admin.Secret) || admin.Role != "admin" || admin.Expires != 0 {
		t.Fatalf("create as JSON: exit %d, %q, %q, %v; want an admin token without expiry", code, out, errs, err)
	}
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte(secret+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	worldReadable := filepath.Join(t.TempDir(), "open")
	if err := os.WriteFile(worldReadable, []byte(secret), 0o604); err != nil {
		t.Fatal(err)
	}
	steps := []struct {
		addr, token string
		args        []string
		code        int
		out, errs   string // expected substrings
	}{
		{port, "", []string{"jobs"}, 4, "",
			"error: this needs a token of the role viewer or higher, and none was given\n"},
		{port, secret, []string{"jobs"}, 0, "backup_databases", ""},
		{port, "", []string{"jobs", "--token-file", file}, 0, "backup_databases", ""},
		{port, "", []string{"jobs", "--token-file", worldReadable}, 0, "backup_databases",
			"warning: every user of this host can read " + worldReadable},
		{port, "", []string{"jobs", "--token-file", file + "x"}, 2, "", "no such file"},
		{port, "", []string{"jobs", "--token", secret}, 0, "backup_databases", "warning: --token shows the token"},
		{port, "nonsense", []string{"jobs"}, 2, "", "error: SPCTL_TOKEN does not contain a token\n"},
		{port, secret, []string{"whoami"}, 0, "ci, role viewer (token)\n", ""},
		{socket, "", []string{"whoami"}, 0, "unknown user, role admin (socket)\n", ""},
		{port, secret, []string{"start", "backup_databases"}, 4, "",
			"error: ci has the role viewer, and this needs operator\n"},
		{port, secret, []string{"start", "backup_databases", "-o", "json"}, 4, "", `"code":"forbidden"`},
		{port, secret, []string{"token", "list"}, 4, "", "this needs admin"},
		{port, admin.Secret, []string{"start", "backup_databases", "-o", "json"}, 0, `"actor":"boss"`, ""},
		{port, admin.Secret, []string{"token"}, 0, "ci", ""},
		{socket, "", []string{"token", "create", "ci", "--role", "viewer"}, 5, "", `token "ci" already exists`},
		{socket, "", []string{"token", "create", "c i", "--role", "viewer"}, 2, "", `"c i" is not a valid token name`},
		{socket, "", []string{"token", "create", "x"}, 2, "", `--role "" is not a role: use viewer, operator or admin`},
		{socket, "", []string{"token", "create", "x", "--role", "root"}, 2, "", `--role "root" is not a role`},
		{socket, "", []string{"token", "create", "x", "--role", "admin", "--expires", "never"}, 2, "",
			`--expires "never" is not a duration`},
		{socket, "", []string{"token", "create", "--role", "admin"}, 2, "", "NAME is missing"},
		{port, admin.Secret, []string{"token", "revoke", "ci"}, 0, "token ci (viewer) is revoked\n", ""},
		{port, admin.Secret, []string{"token", "revoke", "ci"}, 3, "", `there is no token "ci"`},
		{port, secret, []string{"jobs"}, 4, "", "error: token ci was revoked at 2026-11-23T07:05:00Z\n"},
		{socket, "", []string{"token", "list", "--all"}, 0, "revoked", ""},
	}
	for _, s := range steps {
		code, out, errs := runWithToken(s.addr, s.token, s.args...)
		if code != s.code || !strings.Contains(out, s.out) || !strings.Contains(errs, s.errs) {
			t.Errorf("%v: exit %d, %q, %q; want exit %d, %q, %q", s.args, code, out, errs, s.code, s.out, s.errs)
		}
		if strings.Contains(out+errs, secret) || strings.Contains(out+errs, admin.Secret) {
			t.Errorf("%v: output contains a secret: %q, %q", s.args, out, errs)
		}
	}
	_, out, _ = runWithToken(socket, "", "token", "list")
	if strings.Contains(out, "ci") || !strings.Contains(out, "boss") {
		t.Errorf("list = %q, want boss but not ci", out)
	}
}

// A file that receives a new token becomes private. A token that can't be written is revoked.
func TestTokenCreateIntoFile(t *testing.T) {
	n := apitest.SampleNode()
	_, socket := serveWithAuth(t, n)
	create := func(out *os.File, args ...string) (int, string) {
		var errs syncBuffer
		env := processEnv{
			out: out, errOut: &errs, now: n.Now, socketPath: "/nonexistent", getenv: func(string) string { return "" },
		}
		return run(t.Context(), env,
			append([]string{"--addr", socket, "token", "create", "--role", "viewer"}, args...)), errs.String()
	}
	for _, format := range []string{"table", "json", "yaml", "name"} {
		f, err := os.OpenFile(filepath.Join(t.TempDir(), format), os.O_CREATE|os.O_RDWR, 0o644)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		code, errs := create(f, format, "-o", format)
		text, err := os.ReadFile(f.Name())
		if info, statErr := f.Stat(); code != 0 || err != nil || statErr != nil || info.Mode().Perm() != 0o600 ||
			!strings.Contains(string(text), "sp_") {
			t.Errorf("-o %s: exit %d, mode %v, file %q, stderr %q; want a token in a 0600 file",
				format, code, info.Mode(), text, errs)
		}
	}
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer full.Close()
	readEnd, pipe, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer pipe.Close()
	readEnd.Close()
	for _, out := range []*os.File{full, pipe} {
		for _, format := range []string{"table", "json"} {
			code, errs := create(out, "lost", "-o", format)
			if code != 1 || !strings.Contains(errs, "the token was revoked") {
				t.Errorf("%s, -o %s: exit %d, stderr %q; want exit 1 and the token revoked",
					out.Name(), format, code, errs)
			}
		}
	}
}

// The warning that authentication is off accompanies each response, but is never mixed into JSON.
func TestAuthWarning(t *testing.T) {
	n := apitest.SampleNode()
	addr := serve(t, n)
	for _, test := range []struct {
		args            []string
		endsWithWarning bool
	}{
		{[]string{"jobs"}, true},
		{[]string{"jobs", "-o", "json"}, true},
		{[]string{"runs", "show", "nothing"}, true},
		{[]string{"runs", "show", "nothing", "-o", "json"}, false},
		{[]string{"status"}, false},
		{[]string{"status", "-o", "json"}, true},
	} {
		var out, errs syncBuffer
		env := processEnv{
			out: &out, errOut: &errs, now: n.Now, socketPath: "/nonexistent", getenv: func(string) string { return "" },
			dial: dialTestServer,
		}
		run(t.Context(), env, append([]string{"--addr", addr}, test.args...))
		if strings.HasSuffix(errs.String(), authWarningLine) != test.endsWithWarning ||
			strings.Count(out.String()+errs.String(), api.AuthOffBanner) > 2 {
			t.Errorf("%v: auth warning is missing, misplaced or repeated: stdout %q, stderr %q",
				test.args, out.String(), errs.String())
		}
		if test.args[0] == "status" && !strings.Contains(out.String(), api.AuthOffBanner) {
			t.Errorf("%v: stdout = %q, want it to contain the auth warning", test.args, out.String())
		}
	}
}
