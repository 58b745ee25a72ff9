//go:build system

package salt

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/integration/rig"
	"github.com/syscollective/saltpeter/integration/salt/saltrig"
)

// writeSaltAPIConfig writes the settings that make the nodes reach the rig's masters through salt-api.
func (e *testEnv) writeSaltAPIConfig() error {
	credentials := e.salt.Credentials[0]
	passwordFile := filepath.Join(e.cluster.Dir, "password")
	var endpoints []map[string]string
	for _, master := range e.salt.Masters {
		endpoints = append(endpoints, map[string]string{
			"url": master.API, "eauth": credentials.EAuth, "user": credentials.Username, "password_file": passwordFile,
		})
	}
	config, err := json.Marshal(map[string]any{"saltpeter_config": map[string]any{"salt_api": endpoints}})
	return errors.Join(err, os.WriteFile(passwordFile, []byte(credentials.Password+"\n"), 0o600),
		os.WriteFile(filepath.Join(e.cluster.Dir, "config", "endpoints.yaml"), config, 0o600))
}

// In this test no node runs on a master's host. Every call goes through salt-api, with only the permissions that
// docs/salt.md lists.
func TestClusterThroughSaltAPI(t *testing.T) {
	t.Parallel()
	// Through salt-api, the master needs over a second of processor time to match a job's targets. Two cores
	// can't keep up with every target type on a schedule, so the test starts those jobs one after another.
	jobs := allTargetTypeJobs()
	var unscheduled []string
	for _, job := range jobs {
		job.Every *= 4
		if job.TargetType != "" {
			job.Every = 0
			unscheduled = append(unscheduled, job.Name)
		}
	}
	env := newTestEnvWithSettings(t, longPingTimeout, jobs, enableSaltAPI)
	runEveryTargetType := func() error {
		for _, job := range unscheduled {
			env.waitForRunEnd(env.startRun(job))
		}
		return nil
	}
	env.runPhase("all well", 10*time.Second, runEveryTargetType)
	env.runPhase("the leader is killed", 20*time.Second, func() error {
		return env.killAndRestart(env.leader(), 3*time.Second)
	})
	env.runPhase("a master and its salt-api are killed", 10*time.Second, func() error {
		return errors.Join(env.salt.Kill("m1-api"), env.salt.Kill("m1"), runEveryTargetType())
	})
	env.stopAndVerify()
}

func enableSaltAPI(o *saltrig.Options) {
	o.API = true
	o.MasterOpts = map[string]any{
		"netapi_enable_clients": []string{"local_async", "runner", "wheel"},
		"external_auth": map[string]any{"sharedsecret": map[string]any{"sp": []map[string]any{
			{"*": []string{"test.ping", "cmd.run_all"}},
			{"@runner": []string{"cache.mine", "cache.grains", "jobs.list_job"}},
			{"@wheel": []string{"key.print", "key.list_all"}},
		}}},
	}
}

func TestMachineStaysWhenSaltAPIMastersLoseItsPillar(t *testing.T) {
	t.Parallel()
	jobs := []*rig.Job{{Name: rig.JobManual, Targets: "m1", Machines: 1}}
	env := newTestEnvWithSettings(t, longPingTimeout, jobs, func(o *saltrig.Options) {
		enableSaltAPI(o)
		o.Minions, o.IDs = 2, o.IDs[:2]
	})
	env.writeJobs("own", map[string]map[string]any{
		"back": {"command": "false", "targets": "m1 or I@tier:back", "target_type": "compound"},
	})
	env.waitForState(env.startRun("back"), "m2", "failed")

	for _, master := range env.salt.Masters {
		env.runSaltCommand(env.ctx, master, "salt-run", "cache.clear_pillar", "m2")
	}

	env.waitForState(env.startRun("back"), "m2", "failed")
	env.must(env.cluster.StopAll())
}
