package commit

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/app/apptest"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model"
)

// twoMembers implements Members for a cluster of this node and one other node.
type twoMembers struct{}

func (twoMembers) Members() []cluster.Member {
	return []cluster.Member{{ID: "1", Voter: true, Self: true}, {ID: "2", Voter: true}}
}

func (p twoMembers) HoldMembers(_ context.Context, f func([]cluster.Member) error) error {
	return f(p.Members())
}

// A feature that an older member does not support is rejected with an error that names both. Once all members support
// it, the first use succeeds immediately.
func TestNewFeaturesRequireSupportOnAllMembers(t *testing.T) {
	store := apptest.NewStoreWithRules(t, fsm.BaseCode)
	c := &Committer{
		Roster:   NodeDirectory{ID: "1", Name: "sp-1", State: store.Store},
		Members:  twoMembers{},
		Proposer: store,
		Wall:     time.Now,
	}
	other := fsm.NodeRecord{
		ID: "2", Name: "sp-2", Version: "1.0", Commands: int(fsm.CodeExecuteBatch), Envelope: 1, Snapshot: 1,
	}
	store.MustApply(&fsm.SetNode{Node: other})
	leadership := c.Leadership(1)
	files := &config.Result{Jobs: []*model.Job{{Name: "plain"}, {Name: "fleet", Unreachable: model.FullShare}}}
	token := &fsm.PutToken{
		Token: model.Token{
			Name: "dba", Role: model.RoleOperator, Hash: model.Digest{1}, Groups: []string{"db"},
		},
	}
	tryFeatures := func() (filesErr, tokenErr error) {
		filesErr = leadership.UpgradeRulesForConfig(t.Context(), files)
		_, tokenErr = c.Propose(t.Context(), cluster.High, fsm.Envelope{Millis: time.Now().UnixMilli()}, token)
		return filesErr, tokenErr
	}
	for _, err := range []error{
		leadership.UpgradeToNewestRules(t.Context()),
		leadership.UpgradeRulesForConfig(t.Context(), &config.Result{Jobs: files.Jobs[:1]}),
	} {
		if err != nil || store.View().RulesActive(fsm.CodeRules1) {
			t.Fatalf("error = %v, new rules active = %t, want nil and false",
				err, store.View().RulesActive(fsm.CodeRules1))
		}
	}
	filesErr, tokenErr := tryFeatures()
	for want, err := range map[string]error{
		"job fleet: node sp-2 (1.0) doesn't know unreachable yet": filesErr,
		"node sp-2 (1.0) doesn't know a role that is limited":     tokenErr,
	} {
		if err == nil || !strings.HasPrefix(err.Error(), want) || !errors.Is(err, ErrTooOld) {
			t.Errorf("error = %v, want ErrTooOld with %s", err, want)
		}
	}
	other.Commands = int(fsm.CodeMarkKnown)
	store.MustApply(&fsm.SetNode{Node: other})
	if filesErr, tokenErr := tryFeatures(); filesErr != nil || tokenErr != nil ||
		!store.View().RulesActive(fsm.CodeRules1) || store.View().RulesActive(fsm.CodeRules2) {
		t.Errorf("after the first upgrade: errors %v, %v, want none and only CodeRules1 active", filesErr, tokenErr)
	}
	other.Commands = int(fsm.NewestCode)
	store.MustApply(&fsm.SetNode{Node: other})
	if err := leadership.UpgradeToNewestRules(t.Context()); err != nil || !store.View().RulesActive(fsm.CodeRules2) {
		t.Errorf("after the last upgrade: error %v, want none and CodeRules2 active", err)
	}
}

// While a member runs an earlier release, each key for failure handling or notifications is rejected by name. The same
// files are accepted without those keys.
func TestRetryAndNotifyKeysRequireSupportOnAllMembers(t *testing.T) {
	store := apptest.NewStoreWithRules(t, fsm.BaseCode)
	leadership := (&Committer{
		Roster:   NodeDirectory{ID: "1", Name: "sp-1", State: store.Store},
		Members:  twoMembers{},
		Proposer: store,
		Wall:     time.Now,
	}).Leadership(1)
	const channel = "saltpeter_notify: {ops: {webhook: 'http://127.0.0.1:9'}}\n"
	for _, released := range []fsm.Code{fsm.BaseCode, fsm.CodeRules2 - 1} {
		store.MustApply(&fsm.SetNode{
			Node: fsm.NodeRecord{
				ID: "2", Name: "sp-2", Version: "1.0", Commands: int(released), Envelope: 1, Snapshot: 1,
			},
		})
		for _, test := range []struct{ feature, section, key, extraYAML string }{
			{"", "job late", "", ""},
			{"retry", "job late", "retry: {times: 1}", ""},
			{"after", "job late", "after: early", ""},
			{"splay", "job late", "splay: 5m", ""},
			{"stop_after_failures", "job late", "batch_size: 1\n  stop_after_failures: 3", ""},
			{"overlap", "job late", "overlap: machine", ""},
			{"notify", "job late", "notify: [ops]", channel},
			// This key has no effect without a channel.
			{"notify", "job late", "notify: [ops]\n  notify_after: 3", channel},
			{"finish_within", "job late", "finish_within: 3h", ""},
			{"heartbeat_url", "job late", "heartbeat_url: http://127.0.0.1:9", ""},
			{"saltpeter_notify", "saltpeter_config", "", channel},
			{"notify", "job early", "", channel + "saltpeter_config: {notify: [ops]}\n"},
		} {
			assertKeyRejected(t, leadership, test.feature, test.section, test.key, test.extraYAML)
		}
	}
	if store.View().RulesActive(fsm.CodeRules2) {
		t.Error("CodeRules2 is active before all members support it")
	}
}

func TestScheduleListRequiresSupportOnAllMembers(t *testing.T) {
	store := apptest.NewStoreWithRules(t, fsm.CodeRules7)
	roster := NodeDirectory{ID: "1", Name: "sp-1", State: store.Store}
	leadership := (&Committer{Roster: roster, Members: twoMembers{}, Proposer: store, Wall: time.Now}).Leadership(1)
	other := fsm.NodeRecord{ID: "2", Name: "sp-2", Version: "1.0", Envelope: 1, Snapshot: 1}
	const job = "twice: {schedule: ['30 8 * * *', '0 11 * * *'], targets: m1, command: 'true'}"

	other.Commands = int(fsm.CodeRules8) - 1
	store.MustApply(&fsm.SetNode{Node: other})
	assertKeyRejected(t, leadership, "a list of schedules", "job twice", "", job)

	other.Commands = int(fsm.CodeRules8)
	store.MustApply(&fsm.SetNode{Node: other})
	assertKeyRejected(t, leadership, "", "job twice", "", job)
}

// assertKeyRejected loads a configuration with key in the job "late" and extraYAML at the top level. It checks that the
// configuration is rejected with an error that names section and feature. If feature is empty, it checks that the
// configuration is accepted.
func assertKeyRejected(t *testing.T, leadership *Leadership, feature, section, key, extraYAML string) {
	t.Helper()
	dir := t.TempDir()
	text := "early: {schedule: '@daily', targets: m1, command: 'true'}\nlate:\n  schedule: '@daily'\n  targets: m1\n" +
		"  command: 'true'\n  " + key + "\n" + extraYAML
	if err := os.WriteFile(filepath.Join(dir, "a.yaml"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	files := config.Load(dir)
	if !files.OK() {
		t.Fatalf("invalid test config %s:\n%s", text, files)
	}
	err := leadership.UpgradeRulesForConfig(t.Context(), files)
	want := section + ": node sp-2 (1.0) doesn't know " + feature + " yet: upgrade it first"
	ok := err == nil
	if feature != "" {
		ok = err != nil && strings.HasPrefix(err.Error(), want) && errors.Is(err, ErrTooOld)
	}
	if !ok {
		t.Errorf("error = %v, want %s (nil if no feature is named)", err, want)
	}
}

// Each key for queued starts, resource slots and job inputs is rejected by name, even if the older member supports
// everything before those keys.
func TestRules3KeysRequireSupportOnAllMembers(t *testing.T) {
	store := apptest.NewStoreWithRules(t, fsm.BaseCode)
	leadership := (&Committer{
		Roster:   NodeDirectory{ID: "1", Name: "sp-1", State: store.Store},
		Members:  twoMembers{},
		Proposer: store,
		Wall:     time.Now,
	}).Leadership(1)
	store.MustApply(&fsm.SetNode{
		Node: fsm.NodeRecord{
			ID: "2", Name: "sp-2", Version: "1.0", Commands: int(fsm.CodeRules3) - 1, Envelope: 1, Snapshot: 1,
		},
	})
	const resources = "saltpeter_config: {resources: {db: 1}}\n"
	for _, test := range []struct{ feature, section, key, extraYAML string }{
		{"overlap: wait or replace", "job late", "overlap: wait", ""},
		{"overlap: wait or replace", "job late", "overlap: replace", ""},
		{"start_within", "job late", "start_within: 1h", ""},
		{"uses", "job late", "uses: db", resources},
		{"resources", "saltpeter_config", "", resources},
		{"several jobs in after", "job third", "", "third: {after: [early, late], targets: m1, command: 'true'}\n"},
		{"after_failure", "job late", "after_failure: early", ""},
		{"parameters", "job late", "parameters: {COLOR: blue}\n  env: {COLOR: blue}", ""},
		{"secrets", "job late", "secrets: {TOKEN: {file: /etc/token}}", ""},
		{"limits", "job late", "limits: {nofile: 100}", ""},
		{"every", "job late", "every: 2 weeks from 2026-01-10", ""},
		{"except", "job late", "except: 25 dec", ""},
		{"except", "job late", "except: holidays", "saltpeter_config: {calendars: {holidays: [25 dec]}}\n"},
		{"LW", "job third", "", "third: {schedule: '0 18 LW * *', targets: m1, command: 'true'}\n"},
	} {
		assertKeyRejected(t, leadership, test.feature, test.section, test.key, test.extraYAML)
	}
	if store.View().RulesActive(fsm.CodeRules3) {
		t.Error("CodeRules3 is active before all members support it")
	}
}
