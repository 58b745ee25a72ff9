//go:build system

package production

import (
	"encoding/json"
	"slices"
	"strings"
)

// execution is a line that a job's command has logged on a machine; see testdata/record.
type execution struct{ machine, job, run, user string }

func (r *rig) executions() (all []execution) {
	for _, machine := range minions {
		for _, line := range r.readLines(machine, "/var/log/executions") {
			fields := strings.Fields(line)
			if len(fields) != 3 {
				r.Fatalf("a command on %s logged %q, want its job, run and user", machine, line)
			}
			all = append(all, execution{machine, fields[0], fields[1], fields[2]})
		}
	}
	return all
}

func (r *rig) executionsOf(job string) []execution {
	return slices.DeleteFunc(r.executions(), func(e execution) bool { return e.job != job })
}

// change is one piece of news in a message to the chat.
type change struct {
	Job, Title, Link, Reason string
	Over                     bool
	FailedOn                 []string `json:"failed_on"`
	EndedOn                  []string `json:"ended_on"`
}

// chatChanges returns what the chat has received about a job, oldest first.
func (r *rig) chatChanges(job string) (changes []change) {
	for _, line := range r.readLines("monitor", "/var/log/received/chat") {
		var message struct{ Changes []change }
		r.must(json.Unmarshal([]byte(line), &message))
		changes = append(changes, message.Changes...)
	}
	return slices.DeleteFunc(changes, func(c change) bool { return c.Job != job })
}

// alert is one alert in a message from Alertmanager to the pager.
type alert struct {
	Status, GeneratorURL string
	Labels, Annotations  map[string]string
}

// pagerAlerts returns what the pager has received about a job, oldest first.
func (r *rig) pagerAlerts(job string) (alerts []alert) {
	for _, message := range r.pagerMessages() {
		alerts = append(alerts, message.Alerts...)
	}
	return slices.DeleteFunc(alerts, func(a alert) bool { return a.Labels["job_name"] != job })
}

func (r *rig) waitForFailureMessage(job, machine string) {
	r.Helper()
	r.waitFor("the message that "+job+" failed on "+machine, func() bool {
		return slices.ContainsFunc(r.chatChanges(job),
			func(c change) bool { return slices.Contains(c.FailedOn, machine) })
	})
}

// waitForDelivery waits until the cluster has no message left to send.
func (r *rig) waitForDelivery() {
	r.Helper()
	r.waitFor("all messages to be sent", func() bool {
		type channel struct{ Waiting int }
		var status struct{ Channels []channel }
		r.must(json.Unmarshal([]byte(r.run(r.liveMaster(), "spctl notify -o json")), &status))
		return !slices.ContainsFunc(status.Channels, func(c channel) bool { return c.Waiting > 0 })
	})
}
