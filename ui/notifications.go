package ui

import (
	"context"
	"net/http"
	"slices"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
)

// notifications is what people are told, and whether it arrives.
type notifications struct {
	api.Notifications
	Headline string
	Tested   *api.ChannelTested
}

func notificationsPage(ctx context.Context, p *page) (string, any, error) {
	it := &notifications{Notifications: p.state.Notifications()}
	if p.Group != "" { // what is about the cluster is about all groups
		it.Alerts = slices.DeleteFunc(it.Alerts, func(a api.Alert) bool { return a.Job != "" && a.Group != p.Group })
		it.Recent = slices.DeleteFunc(it.Recent, func(n api.Notification) bool { return n.Job != "" && n.Group != p.Group })
	}
	down := 0
	for i := range it.Channels {
		if it.Channels[i].Problem != "" {
			down++
		}
	}
	switch n := len(it.Channels); {
	case n == 0:
		it.Headline = "Notifications are not set up"
	case down == 1 && n == 1:
		it.Headline = "The only channel is failing"
	case down == 1:
		it.Headline = "1 of " + number(n) + " channels is failing"
	case down > 1:
		it.Headline = number(down) + " of " + number(n) + " channels are failing"
	case n == 1:
		it.Headline = "The only channel reports no errors"
	default:
		it.Headline = "None of the " + number(n) + " channels reports errors"
	}
	p.Title = it.Headline
	if p.r.Method == http.MethodPost {
		name := p.r.PostFormValue("channel")
		if name == "" {
			return "", nil, saltpeter.Errorf(saltpeter.CodeInvalid, "choose a channel")
		}
		tested, err := p.visit.TestChannel(ctx, name)
		if err != nil {
			return "", nil, err
		}
		it.Tested = &tested
	}
	return "notifications", it, nil
}

// Standing gives the state that a channel is shown with.
func (*page) Standing(c *api.Channel) string {
	switch {
	case c.Problem != "":
		return "down"
	case c.Waiting > 0:
		return "waiting"
	case c.Last != 0:
		return "ok"
	default:
		return "not used yet"
	}
}

// Told names the channels that were told of something.
func (*page) Told(n *api.Notification) string {
	told := n.Told()
	return list(told, len(told), 9)
}
