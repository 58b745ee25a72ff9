package client

import (
	"context"
	"net/http"

	"github.com/syscollective/saltpeter/api"
)

// Notifications returns the notification channels, the open alerts and the recent notifications.
func (c *Client) Notifications(ctx context.Context) (Answer[api.Notifications], error) {
	return getJSON[api.Notifications](ctx, c, "notifications")
}

// TestChannel makes every node send a test message to a notification channel.
func (c *Client) TestChannel(ctx context.Context, channel string) (Answer[api.ChannelTested], error) {
	return doJSONRequest[api.ChannelTested](ctx, c, request{
		method:       http.MethodPost,
		path:         "notifications/" + pathEscape(channel) + "/test",
		body:         struct{}{},
		extraTimeout: diagnoseTimeout,
	})
}
