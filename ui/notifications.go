package ui

import (
	"context"
	"net/http"
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/internal/model"
)

// notificationsData is the template data of the Notifications page, which shows channels and recent notifications.
type notificationsData struct {
	api.Notifications
	Headline   string
	TestResult *api.ChannelTested
	OutputJobs map[string][]string // for each channel, the jobs that send their output to it
}

func buildNotificationsPage(ctx context.Context, p *page) (string, any, error) {
	data := &notificationsData{Notifications: p.state.Notifications()}
	data.OutputJobs = p.jobsSendingOutputByChannel()

	// Keep only the selected group's notifications, and those about the cluster, which have no job.
	if p.Group != "" {
		data.Alerts = slices.DeleteFunc(data.Alerts, func(a api.Alert) bool {
			return a.Job != "" && a.Group != p.Group
		})
		data.Recent = slices.DeleteFunc(data.Recent, func(n api.Notification) bool {
			return n.Job != "" && n.Group != p.Group
		})
	}

	data.Headline = notificationsHeadline(data.Channels)
	p.Title = data.Headline

	// A POST request sends a test notification to one channel.
	if p.r.Method == http.MethodPost {
		name := p.r.PostFormValue("channel")
		if name == "" {
			return "", nil, invalidErrorf("choose a channel")
		}
		tested, err := p.pageReq.TestChannel(ctx, name)
		if err != nil {
			return "", nil, err
		}
		data.TestResult = &tested
	}
	return "notifications", data, nil
}

func notificationsHeadline(channels []api.Channel) string {
	total := len(channels)
	failing := 0
	for i := range channels {
		if channels[i].Problem != "" {
			failing++
		}
	}
	switch {
	case total == 0:
		return "Notifications are not set up"
	case failing == 1 && total == 1:
		return "The only channel is failing"
	case failing == 1:
		return "1 of " + formatNumber(total) + " channels is failing"
	case failing > 1:
		return formatNumber(failing) + " of " + formatNumber(total) + " channels are failing"
	default:
		return "No channel is failing"
	}
}

// jobsSendingOutputByChannel maps each notification channel to the names of the jobs that send their output to it. If
// the page is filtered by a job group, only that group's jobs are included.
func (p *page) jobsSendingOutputByChannel() map[string][]string {
	jobs := make(map[string][]string)
	const afterName = "" // start with the first job
	p.state.View.Jobs(afterName, func(j model.JobStatus) bool {
		if p.Group != "" && j.Job.Group != p.Group {
			return true
		}
		for _, channel := range j.Job.NotifyOutput {
			jobs[channel] = append(jobs[channel], j.Job.Name)
		}
		return true
	})
	return jobs
}

// ChannelState returns the state to display for a notification channel: "down", "waiting", "ok" or "idle".
func (*page) ChannelState(c *api.Channel) string {
	switch {
	case c.Problem != "":
		return "down"
	case c.Waiting > 0:
		return "waiting"
	case c.Last != 0: // the channel has delivered something
		return "ok"
	default:
		return "idle" // no recent delivery; older notifications are not stored
	}
}

// NotifiedChannels lists the channels that a notification was sent to.
func (*page) NotifiedChannels(n *api.Notification) string {
	const maxNames = 9
	deliveredTo := n.DeliveredTo()
	return joinNames(deliveredTo, len(deliveredTo), maxNames)
}
