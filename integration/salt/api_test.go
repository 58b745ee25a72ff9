//go:build system

package salt

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/salt/saltrig"
)

// writeEndpoints adds the settings by which nodes reach the rig's masters through their salt-api.
func (w *world) writeEndpoints() error {
	login := w.salt.Credentials[0]
	password := filepath.Join(w.c.Dir, "password")
	var endpoints []map[string]string
	for _, m := range w.salt.Masters {
		endpoints = append(endpoints, map[string]string{"url": m.API, "eauth": login.EAuth, "user": login.Username, "password_file": password})
	}
	text, err := json.Marshal(map[string]any{"saltpeter_config": map[string]any{"salt_api": endpoints}})
	return errors.Join(err, os.WriteFile(password, []byte(login.Password+"\n"), 0o600),
		os.WriteFile(filepath.Join(w.c.Dir, "config", "endpoints.yaml"), text, 0o600))
}

// No node stands on a master: all goes through salt-api, with the rights that docs/salt.md names and no others.
func TestThroughSaltAPI(t *testing.T) {
	w := begin(t, targetTypes(), func(o *saltrig.Options) {
		o.API = true
		o.MasterOpts = map[string]any{
			"netapi_enable_clients": []string{"local_async", "runner", "wheel"},
			"external_auth": map[string]any{"sharedsecret": map[string]any{"sp": []map[string]any{
				{"*": []string{"test.ping", "cmd.run_all"}},
				{"@runner": []string{"cache.mine", "cache.grains", "jobs.list_job"}},
				{"@wheel": []string{"key.print", "key.list_all"}},
			}}},
		}
	})
	w.phase("all well", 30*time.Second, nil)
	w.phase("the leader is killed", 20*time.Second, func() error { return w.restart(w.leader(), 3*time.Second) })
	w.phase("a master and its salt-api are killed", 30*time.Second, func() error { return errors.Join(w.salt.Kill("m1-api"), w.salt.Kill("m1")) })
	w.check()
}
