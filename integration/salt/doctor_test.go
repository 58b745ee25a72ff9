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
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
)

// What Salt's administrators meet most often, and the cause and cure that spctl doctor names.
func TestDoctorNamesTheCause(t *testing.T) {
	w := begin(t, []*rig.Job{{Name: rig.JobManual, Targets: "m1", Machines: 1}}, func(o *saltrig.Options) { o.Minions, o.IDs = 5, o.IDs[:5] })
	w.must(w.salt.Stop("mn02"))
	w.reinstall(2)
	for _, m := range w.salt.Masters {
		waiting := filepath.Join(m.PKI, "minions_pre")
		w.must(errors.Join(os.MkdirAll(waiting, 0o700), os.Rename(filepath.Join(m.PKI, "minions", "m4"), filepath.Join(waiting, "m4"))))
		w.must(m.Forget("m5"))
	}
	found := w.doctor("m1", "m2", "m3", "m4", "m5", "ghost")
	w.says(found, "m1", "")
	w.says(found, "m2", "fail ping: minion m2 does not answer test.ping within 6s: is salt-minion running there?")
	w.says(found, "m3", "fail key: minion m3 does not answer, and a new key of that id is denied on ", "salt-key -d 'm3', restart salt-minion there, salt-key -a 'm3'")
	w.says(found, "m4", "fail key: no master has accepted a key of minion m4; one waits on ", "accept it: salt-key -a 'm4'")
	w.says(found, "m5", "warn data: its grains and pillar are not cached on ", "salt 'm5' saltutil.refresh_pillar")
	w.says(found, "ghost", "fail key: no master has accepted a key of minion ghost: is the id right?")
	w.says(found, "", "which other hosts can't reach: give the nodes addresses that machines reach")
	all := w.doctor("--all")
	for _, id := range []string{"m1", "m2", "m3", "m5"} {
		if all[id] != found[id] {
			t.Errorf("of the whole fleet it says about %s: %q, want %q", id, all[id], found[id])
		}
	}
	w.salted(w.ctx, w.salt.Masters[0], "salt", "m5", "saltutil.refresh_pillar")
	w.must(rig.WaitFor(w.ctx, 30*time.Second, "the masters to know m5", func() error {
		if text := w.doctor("m5")["m5"]; text != "" {
			return errors.New(text)
		}
		return nil
	}))
	w.brokenWrappers()
	w.lostMasters()
	w.must(w.c.StopAll())
}

// brokenWrappers has jobs name a path at which something is wrong, one after the other.
func (w *world) brokenWrappers() {
	w.t.Helper()
	dir := filepath.Join(w.c.Dir, "wrappers")
	at := func(name string) string { return filepath.Join(dir, name) }
	program, err := os.ReadFile(w.c.Bin.Wrapper)
	w.must(err)
	program[18] ^= 0xff // the architecture in an ELF header
	w.must(errors.Join(os.MkdirAll(at("folder"), 0o755), os.WriteFile(at("mode"), program, 0o644), os.WriteFile(at("foreign"), program, 0o755),
		os.WriteFile(at("older"), []byte("#!/bin/sh\necho 'usage: sp_wrapper' >&2\nexit 2\n"), 0o755)))
	silent, err := net.Listen("tcp", "127.28.28.28:8889") // takes connections and says nothing
	w.must(err)
	defer func() { w.must(silent.Close()) }()
	apply := "salt 'm1' state.apply saltpeter.wrapper"
	for name, want := range map[string][]string{
		"missing": {"sp_wrapper is missing (exit 127)", apply},
		"mode":    {"has no mode that lets it be executed", apply},
		"folder":  {"is a directory: remove it there, then: " + apply},
		"foreign": {"can't be executed (exit 126): it is for another architecture", apply},
		"older":   {"can't check itself (exit 2)", apply},
		"port":    {"does not reach wss://127.28.28.28:8889/v1/wrapper: timeout", "firewall"},
	} {
		jobs := map[string]map[string]any{}
		for i := range 3 { // most jobs use it
			job := map[string]any{"command": "true", "targets": "m1", "target_type": "list", "cwd": "/", "user": "root", "wrapper_path": at(name)}
			if name == "port" {
				job["wrapper_path"], job["saltpeter_server_host"] = w.c.Bin.Wrapper, "127.28.28.28"
			}
			jobs[fmt.Sprintf("%s-%d", name, i)] = job
		}
		w.configure("doctor", jobs)
		w.says(w.doctor("m1"), "m1", want...)
	}
}

// lostMasters stops one master, then the other.
func (w *world) lostMasters() {
	w.t.Helper()
	w.must(w.salt.Stop("m2"))
	found := w.doctor("m3", "m4")
	w.says(found, "", "warn master: ", "is salt-master running there?")
	w.must(w.salt.Stop("m1"))
	w.says(w.doctor("m1"), "", "fail master: ", "is salt-master running there?")
}

// reinstall gives a minion another key, as a host has that was set up anew, and waits until the masters have denied it.
func (w *world) reinstall(i int) {
	w.t.Helper()
	m := w.salt.Minions[i]
	w.must(w.salt.Stop(m.Name))
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	w.must(err)
	public, err := x509.MarshalPKIXPublicKey(&key.PublicKey)
	w.must(err)
	private := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})
	for name, text := range map[string][]byte{"minion.pem": private, "minion.pub": pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public})} {
		name = filepath.Join(m.PKI, name)
		w.must(errors.Join(os.Remove(name), os.WriteFile(name, text, 0o400)))
	}
	w.must(w.salt.Start(m.Name))
	w.must(rig.WaitFor(w.ctx, time.Minute, "the new key to be denied", func() error {
		for _, master := range w.salt.Masters {
			if _, err := os.Stat(filepath.Join(master.PKI, "minions_denied", m.ID)); err != nil {
				return err
			}
		}
		return nil
	}))
}

// doctor gives what spctl doctor finds wrong, by machine; what concerns all is under "".
func (w *world) doctor(args ...string) map[string]string {
	w.t.Helper()
	cmd := exec.CommandContext(w.ctx, w.c.Bin.CLI, append([]string{"doctor", "-o", "json"}, args...)...)
	cmd.Env = append(os.Environ(), "SPCTL_ADDR=http://"+w.c.Nodes[2].Addr+":8888")
	out, err := cmd.Output()
	if code, failed := errors.AsType[*exec.ExitError](err); err != nil && (!failed || code.ExitCode() != 1) {
		w.t.Fatalf("spctl doctor %q: %v: %s", args, err, out)
	}
	var health struct {
		Checks []struct{ Level, Check, Machine, Text, Hint string }
	}
	w.must(json.Unmarshal(out, &health))
	found := map[string]string{}
	for _, k := range health.Checks {
		if k.Level != "ok" {
			found[k.Machine] += fmt.Sprintf("%s %s: %s: %s\n", k.Level, k.Check, k.Text, k.Hint)
		}
	}
	return found
}

// says fails if not all of these are said of a machine; "" means that nothing is.
func (w *world) says(found map[string]string, machine string, want ...string) {
	w.t.Helper()
	for _, text := range want {
		if !strings.Contains(found[machine], text) || text == "" && found[machine] != "" {
			w.t.Errorf("of %q it says %q, want %q", machine, found[machine], text)
		}
	}
}
