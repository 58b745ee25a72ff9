package config

import (
	"strings"
	"testing"
)

func TestServerAddress(t *testing.T) {
	for text, want := range map[string]string{
		"lb":                 "lb:8889",
		"lb.example.com:443": "lb.example.com:443",
		"10.0.0.1":           "10.0.0.1:8889",
		"10.0.0.1:9":         "10.0.0.1:9",
		"::1":                "[::1]:8889",
		"[::1]":              "[::1]:8889",
		"[2001:db8::7]:443":  "[2001:db8::7]:443",
		"2001:db8::7":        "[2001:db8::7]:8889",
		"":                   "",
		"http://lb":          "",
		"lb:":                "",
		"lb:0":               "",
		"lb:65536":           "",
		"lb:https":           "",
		"a b":                "",
		"ann@lb":             "",
		"lb/x":               "",
		"fe80::1%eth0":       "",
		":443":               "",
		"{{x}}":              "",
		"a,b":                "",
	} {
		if got, err := ServerAddress(text, "8889"); got != want || (err == nil) != (want != "") {
			t.Errorf("ServerAddress(%q) = %q, %v; want %q", text, got, err, want)
		}
	}
}

// Earlier versions accepted such files, so they must still load.
func TestInvalidServerHostIsOnlyWarning(t *testing.T) {
	dir := t.TempDir()
	mustWriteFile(t, dir, "a.yaml",
		"saltpeter_config: {default_saltpeter_server_host: 'http://lb'}\n"+jobYAML("saltpeter_server_host: 'lb:port'"))
	r := Load(dir)
	if !r.OK() || r.Counts.Warnings != 2 {
		t.Fatal(r)
	}
	for _, p := range r.Diagnostics {
		if !strings.Contains(p.Hint, "HOST:PORT") || p.Line == 0 {
			t.Errorf("problem = %+v, want a line number and a HOST:PORT hint", p)
		}
	}
}
