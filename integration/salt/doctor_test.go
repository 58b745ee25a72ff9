//go:build system

package salt

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
)

// This test sets up the problems that Salt administrators meet most often, and checks that spctl doctor reports the
// cause and the fix for each.
func TestDoctorDiagnosesCommonProblems(t *testing.T) {
	t.Parallel()
	env := newTestEnv(t, []*rig.Job{{Name: rig.JobManual, Targets: "m1", Machines: 1}}, func(o *saltrig.Options) {
		o.Minions = 5
		o.IDs = o.IDs[:5]
	})
	env.must(env.salt.Stop("mn02"))
	env.replaceMinionKey(2)
	for _, master := range env.salt.Masters {
		pendingDir := filepath.Join(master.PKI, "minions_pre")
		env.must(errors.Join(os.MkdirAll(pendingDir, 0o700),
			os.Rename(filepath.Join(master.PKI, "minions", "m4"), filepath.Join(pendingDir, "m4"))))
		env.must(master.DeleteCachedData("m5"))
	}
	findings := env.runDoctor("m1", "m2", "m3", "m4", "m5", "ghost")
	env.assertFindings(findings, "m1", "")
	env.assertFindings(findings, "m2",
		"fail ping: minion m2 does not answer test.ping within 6s: is salt-minion running there?")
	env.assertFindings(findings, "m3", "fail key: minion m3 does not answer, and a new key of that id is denied on ",
		"salt-key -d m3, restart salt-minion there, salt-key -a m3")
	env.assertFindings(findings, "m4", "fail key: no master has accepted a key of minion m4; a key is pending on ",
		"accept it: salt-key -a m4")
	env.assertFindings(findings, "m5", "warn data: its grains and pillar are not cached on ",
		"salt m5 saltutil.refresh_pillar")
	env.assertFindings(findings, "ghost", "fail key: no master has accepted a key of minion ghost: is the id right?")
	env.assertFindings(findings, "", "which other hosts can't reach: give the nodes addresses that machines can reach")
	fleetFindings := env.runDoctor("--all")
	for _, id := range []string{"m1", "m2", "m3", "m5"} {
		if fleetFindings[id] != findings[id] {
			t.Errorf("fleet-wide finding for %s = %q, want %q", id, fleetFindings[id], findings[id])
		}
	}
	env.runSaltCommand(env.ctx, env.salt.Masters[0], "salt", "m5", "saltutil.refresh_pillar")
	env.must(rig.Await(env.ctx, "the masters to know m5", func() error {
		if text := env.runDoctor("m5")["m5"]; text != "" {
			return errors.New(text)
		}
		return nil
	}))
	env.checkBrokenWrappers()
	env.checkStoppedMasters()
	env.must(env.cluster.StopAll())
}

// checkBrokenWrappers configures jobs with one kind of unusable wrapper after another, and checks each diagnosis.
func (e *testEnv) checkBrokenWrappers() {
	e.t.Helper()
	dir := filepath.Join(e.cluster.Dir, "wrappers")
	wrapperPath := func(name string) string { return filepath.Join(dir, name) }
	binary, err := os.ReadFile(e.cluster.Bin.Wrapper)
	e.must(err)
	binary[18] ^= 0xff // corrupt the architecture field of the ELF header
	e.must(errors.Join(
		os.MkdirAll(wrapperPath("folder"), 0o755),
		os.WriteFile(wrapperPath("mode"), binary, 0o644),
		os.WriteFile(wrapperPath("foreign"), binary, 0o755),
		os.WriteFile(wrapperPath("older"), []byte("#!/bin/sh\necho 'usage: sp_wrapper' >&2\nexit 2\n"), 0o755),
	))
	silentListener, err := net.Listen("tcp", "127.28.28.28:8889") // never responds to a connection
	e.must(err)
	defer func() { e.must(silentListener.Close()) }()
	applyHint := "salt m1 state.apply saltpeter.wrapper"
	for name, want := range map[string][]string{
		"missing": {"sp_wrapper is missing (exit 127)", applyHint},
		"mode":    {"has no execute permission", applyHint},
		"folder":  {"is a directory: remove it there, then: " + applyHint},
		"foreign": {"can't be executed (exit 126): it is for another architecture", applyHint},
		"older":   {"can't check itself (exit 2)", applyHint},
		"port":    {"can't reach wss://127.28.28.28:8889/v1/wrapper: timeout", "firewall"},
	} {
		jobs := map[string]map[string]any{}
		for i := range 3 { // so that most jobs use this wrapper
			job := map[string]any{
				"command":      "true",
				"targets":      "m1",
				"target_type":  "list",
				"cwd":          "/",
				"user":         "root",
				"wrapper_path": wrapperPath(name),
			}
			if name == "port" {
				job["wrapper_path"], job["saltpeter_server_host"] = e.cluster.Bin.Wrapper, "127.28.28.28"
			}
			jobs[fmt.Sprintf("%s-%d", name, i)] = job
		}
		e.writeJobs("doctor", jobs)
		e.assertFindings(e.runDoctor("m1"), "m1", want...)
	}
}

// checkStoppedMasters stops one master and then the other, and checks the diagnosis after each.
func (e *testEnv) checkStoppedMasters() {
	e.t.Helper()
	e.must(e.salt.Stop("m2"))
	findings := e.runDoctor("m3", "m4")
	e.assertFindings(findings, "", "warn master: ", "is salt-master running there?")
	e.must(e.salt.Stop("m1"))
	e.assertFindings(e.runDoctor("m1"), "", "fail master: ", "is salt-master running there?")
}

// replaceMinionKey generates a new key for minion i, as if its host had been reinstalled, and waits until the masters
// have denied that key.
func (e *testEnv) replaceMinionKey(i int) {
	e.t.Helper()
	minion := e.salt.Minions[i]
	e.must(e.salt.Stop(minion.Name))
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	e.must(err)
	public, err := x509.MarshalPKIXPublicKey(&key.PublicKey)
	e.must(err)
	private := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})
	keyFiles := map[string][]byte{
		"minion.pem": private,
		"minion.pub": pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public}),
	}
	for name, text := range keyFiles {
		name = filepath.Join(minion.PKI, name)
		e.must(errors.Join(os.Remove(name), os.WriteFile(name, text, 0o400)))
	}
	e.must(e.salt.Start(minion.Name))
	e.must(rig.Await(e.ctx, "the new key to be denied", func() error {
		for _, master := range e.salt.Masters {
			if _, err := os.Stat(filepath.Join(master.PKI, "minions_denied", minion.ID)); err != nil {
				return err
			}
		}
		return nil
	}))
}

// runDoctor runs spctl doctor and returns the problems that it reports, keyed by machine. Problems that concern no
// particular machine have the key "".
func (e *testEnv) runDoctor(args ...string) map[string]string {
	e.t.Helper()
	cmd := exec.CommandContext(e.ctx, e.cluster.Bin.CLI, append([]string{"doctor", "-o", "json"}, args...)...)
	cmd.Env = append(os.Environ(), "SPCTL_ADDR=http://"+e.cluster.Nodes[2].Addr+":8888")
	out, err := cmd.Output()
	exitErr, isExitErr := errors.AsType[*exec.ExitError](err)
	foundProblems := isExitErr && exitErr.ExitCode() == 1
	if err != nil && !foundProblems {
		e.t.Fatalf("spctl doctor %q: %v: %s", args, err, out)
	}
	var health struct {
		Checks []struct{ Level, Check, Machine, Text, Hint string }
	}
	e.must(json.Unmarshal(out, &health))
	findings := map[string]string{}
	for _, check := range health.Checks {
		if check.Level != "ok" {
			findings[check.Machine] += fmt.Sprintf("%s %s: %s: %s\n", check.Level, check.Check, check.Text, check.Hint)
		}
	}
	return findings
}

// assertFindings checks that the findings for machine contain every string in want. An empty string in want means that
// there must be no findings for machine.
func (e *testEnv) assertFindings(findings map[string]string, machine string, want ...string) {
	e.t.Helper()
	for _, text := range want {
		if !strings.Contains(findings[machine], text) || (text == "" && findings[machine] != "") {
			e.t.Errorf("finding for %q = %q, want %q", machine, findings[machine], text)
		}
	}
}
