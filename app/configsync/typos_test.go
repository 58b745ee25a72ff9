package configsync

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
)

const (
	opsChannel      = "saltpeter_notify:\n  ops: {webhook: 'http://127.0.0.1:1/ops'}\n"
	filesBeforeTypo = "saltpeter_config:\n  shadow: true\n  notify: {'*': [ops], db: [ops]}\n" +
		"saltpeter_maintenance:\n  machines: [m2]\n  jobs: [legacy]\n" + opsChannel +
		"backup: {schedule: '0 2 * * *', targets: m1, command: x}\n" +
		"verify: {after: backup2, targets: m1, command: x}\n" +
		"backup2: {min: 0, hour: 2, dom: '*', mon: '*', dow: '*', targets: m1, command: x}\n" +
		".base: &base {targets: m1, command: shared}\n" +
		"dump: {<<: *base, after: backup2, schedule: '@daily', command: own, group: db, notify: [ops], timout: 1m}\n" +
		"legacy: {min: 5, hour: 3, dom: '*', mon: '*', dow: '*', targets: m1, command: x}\n"
)

func (n *testNode) hasDiagnostic(level, text string) bool {
	return slices.ContainsFunc(n.Diagnostics(), func(p model.Diagnostic) bool {
		return p.Level == level && strings.Contains(p.Message, text)
	})
}

func TestLeadRejectsTypoThatSwitchesSomethingOff(t *testing.T) {
	for _, tc := range []struct{ name, from, to, wantErr string }{
		{"schedule", "schedule", "shedule", "would remove the active job backup"},
		{"synonym of schedule", "schedule", "cron", "would remove the active job backup"},
		{"after", "after", "afer", "would remove the active job verify"},
		{"cron field", "hour: 3", "huor: 3", "would remove the active job legacy"},
		{"maintenance", "saltpeter_maintenance", "maintenance", "would end active maintenance"},
		{"maintenance by another name", "saltpeter_maintenance", "downtime", "would end active maintenance"},
		{"indented maintenance", "saltpeter_maintenance:\n", "  saltpeter_maintenance:\n  ", "would end active"},
		{"channels", "saltpeter_notify", "notifications", "the active channel ops"},
		{"lost channels", opsChannel, "", "the active channel ops"},
		{"notify", "  notify:", "  notfy:", "would drop the active setting notify"},
		{"synonym of notify", "  notify:", "  notifications:", "would drop the active setting notify"},
		{"shadow", "shadow:", "shadwo:", "would drop the active setting shadow"},
		{"section with shadow", "saltpeter_config", "saltpter_config", "would drop the active setting shadow"},
		{"schedule beside after", "schedule: '@daily'", "shedule: '@daily'", "would take schedule from the active job"},
		{"key that overrides a shared one", "command: own", "comand: own", "would take command from the active job"},
		{"job's channels", "db, notify", "db, notfy", "would take notify from the active job dump"},
		{"job's group", "group: db", "gruop: db", "would take group from the active job dump"},
		{"job under maintenance", "[legacy]", "[legcy]", "would end active maintenance: legcy"},
		{"group with channels", "db: [ops]", "bd: [ops]", "would stop notifications: bd"},
		{"settings", "saltpeter_config", "settings", "would drop the active setting notify"},

		{"deleted schedule", "schedule: '0 2 * * *', ", "", ""},
		{"disabled maintenance", "saltpeter_maintenance", "_saltpeter_maintenance", ""},
		{"deleted notify", "{'*': [ops], db: [ops]}", "[]", ""},
		{"disabled setting", "shadow:", "_shadow:", ""},
		{"deleted setting", "  shadow: true\n", "", ""},
		{"setting that was never set", "shadow: true", "shadow: true\n  lost_aftr: 5m", ""},
		{"disabled key", "db, notify", "db, _notify", ""},
		{"key that the job never had", "group: db", "group: db, usr: nobody", "usr is not a key"},
		{"edit beside an old typo", "command: own", "command: new", ""},
		{"maintenance of a future job", "[legacy]", "[legacy, legacy2]", ""},
		{"entry that was never a job", "legacy:", ".draft: {shedule: never, targets: m1, command: x}\nlegacy:", ""},
		{"maintenance that was never on", "legacy:", "maintenance: {machines: [m3]}\nlegacy:", ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			runWithNode(t, func(n *testNode) {
				leader := &fakeLeadership{}
				n.stateMu.Lock()
				n.Definition = leader.definition
				n.stateMu.Unlock()
				n.writeText(filesBeforeTypo)
				n.rereadFiles()
				defer n.startLeading(leader, false)()
				n.assertActive(leader, "before the edit", true)

				n.writeText(strings.Replace(filesBeforeTypo, tc.from, tc.to, 1))

				n.assertActive(leader, "after the edit", tc.wantErr == "")
				if tc.wantErr == "" {
					return
				}
				if !n.hasDiagnostic(config.LevelError, tc.wantErr) {
					t.Errorf("problems = %v, want the error %q", n.Diagnostics(), tc.wantErr)
				}
				leader.mu.Lock()
				defer leader.mu.Unlock()
				if !slices.Contains(leader.inMaintenance, "m2") {
					t.Error("the maintenance has ended")
				}
			})
		})
	}
}

func TestFilesThatWereActiveLoadAfterRestore(t *testing.T) {
	runWithNode(t, func(n *testNode) {
		leader := &fakeLeadership{}
		n.writeText("j: {schedule: '@daily', targets: m1, command: x, runas: app}\n")
		n.rereadFiles()
		stop := n.startLeading(leader, false)
		n.assertActive(leader, "as the first files", true)
		stop()

		leader.addRevision("from the backup", false, "older")
		defer n.startLeading(leader, true)()

		n.assertActive(leader, "after the restore", true)
	})
}

func TestStartupRejectsTypoMadeWhileDown(t *testing.T) {
	runWithNode(t, func(n *testNode) {
		leader := &fakeLeadership{holders: MembersWithSameFiles{All: true, Majority: true, NewerThanActive: true}}
		leader.addRevision("earlier", false, "j")
		n.writeText("j: {shedule: '@daily', targets: m1, command: x}\n")
		n.Files = Open(n.node, true, slog.New(slog.DiscardHandler), nil)

		n.ActivateAtStartup(t.Context(), leader)
		defer n.startLeading(leader, false)()

		n.assertActive(leader, "after the start", false)
		if !n.hasDiagnostic(config.LevelError, "would remove the active job j") {
			t.Errorf("problems = %v, want an error about j", n.Diagnostics())
		}
	})
}

func TestTypoStopsBeingErrorOnceJobIsGone(t *testing.T) {
	runWithNode(t, func(n *testNode) {
		leader := &fakeLeadership{}
		leader.addRevision("earlier", false, "j")
		n.compareWithActive(leader.ActiveRevision())
		n.writeText("j: {min: 0, huor: 3, dom: '*', mon: '*', dow: '*', targets: m1, command: x}\n")
		time.Sleep(10 * time.Second)
		wasValid := n.LatestValid() != nil

		leader.addRevision("later", false)
		n.compareWithActive(leader.ActiveRevision())

		if wasValid || n.LatestValid() == nil {
			t.Errorf("valid while j was active: %t; problems afterwards: %v", wasValid, n.Diagnostics())
		}
	})
}

func TestProblemsReportIfErrorsKeepMaintenanceOn(t *testing.T) {
	for _, tc := range []struct {
		text string
		want bool
	}{
		{"saltpetre_maintenance: {machines: [m1]}", true},
		{"broken: [", false},
	} {
		t.Run(tc.text, func(t *testing.T) {
			runWithNode(t, func(n *testNode) {
				n.writeText(tc.text)
				time.Sleep(10 * time.Second)

				if n.hasDiagnostic(config.LevelWarning, "lasts until their errors are fixed") != tc.want {
					t.Errorf("problems = %v, want a warning about maintenance: %t", n.Diagnostics(), tc.want)
				}
			})
		})
	}
}
