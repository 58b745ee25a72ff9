package saltschedule

import "testing"

func TestUnknownFunctions(t *testing.T) {
	for _, tc := range []struct {
		function      string
		master, isJob bool
		note          string
	}{
		{"state.hihgstate", false, false, "did you mean state.highstate?"},
		{"state.everything", false, false, "doesn't exist"},
		{"states.apply", false, true, "did you mean state.apply?"},
		{"state.highstate", false, true, ""},
		{"status.uptime", false, true, ""},
		{"state.highstate", true, false, "is not one of Salt's runners"},
		{"state.apply", true, false, "is not one of Salt's runners"},
		{"cmd.run", true, false, "is not one of Salt's runners"},
		{"saltutil.refresh_pillar", true, false, "is not one of Salt's runners"},
		{"state.orchestarte", true, false, "did you mean state.orchestrate?"},
		{"saltutil.sync_all", true, true, "salt-run -d"},
		{"state.sls", true, true, "salt-run -d"},
		{"custom.report", true, true, "salt-run -d"},
	} {
		text := "schedule: {j: {function: " + tc.function + ", hours: 1}}"
		jobs, notes := convertSources(t, Source{Name: "a", Targets: "salt-1", Master: tc.master, Text: []byte(text)})
		if (jobs != "") != tc.isJob || !containsOrBothEmpty(notes, tc.note) {
			t.Errorf("%+v: got\n%s%s", tc, jobs, notes)
		}
	}
}
