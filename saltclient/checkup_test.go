package saltclient

import (
	"slices"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
)

func newTestCheckup() *WrapperCheck {
	return &WrapperCheck{
		WrapperPath:  "/opt/sp wrapper",
		Cluster:      "0b7e5c1e",
		IdentityMode: model.IdentitySaltKey,
		Pin:          launchPin,
		URLs:         []string{"wss://10.0.0.1:8889"},
	}
}

func TestCheckupCommand(t *testing.T) {
	p, err := newTestCheckup().Publication()
	if err != nil {
		t.Fatal(err)
	}
	want := minionEnvTemplate + "/bin/sh -c '" + wrapperStartScript +
		"' '/opt/sp wrapper' check --json --machine " + machineTemplate +
		" --cluster 0b7e5c1e --urls wss://10.0.0.1:8889 --pin ab12 --key " + keyPathTemplate + stateFlagTemplate
	if p.Function != "cmd.run_all" || p.Kwargs["cmd"] != want || p.Kwargs["python_shell"] != false ||
		p.Kwargs["timeout"] != 12 {
		t.Errorf("got %+v\nwant %s", p, want)
	}
	byToken := newTestCheckup()
	byToken.IdentityMode = model.IdentityToken
	if p, err = byToken.Publication(); err != nil || strings.Contains(p.Kwargs["cmd"].(string), "--key") {
		t.Errorf("publication with token identity = %+v, %v, want no --key", p, err)
	}
}

func TestCheckupRejectsInvalidValues(t *testing.T) {
	for name, invalidate := range map[string]func(*WrapperCheck){
		"template in the path": func(c *WrapperCheck) { c.WrapperPath = "/opt/{{ x }}" },
		"relative path":        func(c *WrapperCheck) { c.WrapperPath = "sp_wrapper" },
		"no gateway":           func(c *WrapperCheck) { c.URLs = nil },
		"blank in a gateway":   func(c *WrapperCheck) { c.URLs = []string{"wss://a b"} },
		"no pin":               func(c *WrapperCheck) { c.Pin = "" },
		"quote in the cluster": func(c *WrapperCheck) { c.Cluster = "'" },
	} {
		c := newTestCheckup()
		invalidate(c)
		if p, err := c.Publication(); err == nil {
			t.Errorf("%s: Publication = %+v, want an error", name, p)
		}
	}
}

// From the same template, each minion must render its own ID, key path and state directory.
func TestCheckupCommandRendered(t *testing.T) {
	p, err := newTestCheckup().Publication()
	if err != nil {
		t.Fatal(err)
	}
	opts := []map[string]any{
		{"id": "it's", "pki_dir": "/etc/a b"}, {"id": "$(id)", "pki_dir": "/p", "sp_wrapper_state": "/var/x y"},
	}
	got := renderArgs(t, p.Kwargs["cmd"].(string), opts)
	prefix := []string{
		"/usr/bin/env", "SP_MINION_CONFIG_DIR=", "SP_MINION_PYTHON=", "SP_MINION_SCRIPT_DIR=",
		"SP_MINION_MODULE_DIRS=", "SP_MINION_SUDO_USER=", "SP_MINION_EVENTS=",
		"/bin/sh", "-c", wrapperStartScript, "/opt/sp wrapper", "check", "--json", "--machine",
	}
	connectArgs := []string{"--cluster", "0b7e5c1e", "--urls", "wss://10.0.0.1:8889", "--pin", launchPin, "--key"}
	want := [][]string{
		slices.Concat(prefix, []string{"it's"}, connectArgs, []string{"/etc/a b/minion.pem"}),
		slices.Concat(prefix, []string{"$(id)"}, connectArgs, []string{"/p/minion.pem", "--state", "/var/x y"}),
	}
	if !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}
