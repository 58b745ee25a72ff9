package server

import (
	"slices"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// testNotificationChannel makes every node send a test message to the named notification channel. Only the leader sends
// real notifications, but any node may become the leader.
func (c *apiCall) testNotificationChannel(name string) (api.ChannelTested, error) {
	view, err := c.readStateForRequest()
	if err != nil {
		return api.ChannelTested{}, err
	}
	hasName := func(channel model.Channel) bool { return channel.Name == name }
	if !slices.ContainsFunc(view.Settings().Channels, hasName) {
		return api.ChannelTested{}, model.Errorf(model.CodeNotFound, "there is no channel %q", name).
			WithHint("channels are named in saltpeter_notify; see: spctl notify")
	}

	summary.EndTurn(c.ctx())
	nodes, err := c.node.TestChannel(c.ctx(), c.actor, name)
	return api.ChannelTested{Channel: name, Nodes: nodes}, err
}
