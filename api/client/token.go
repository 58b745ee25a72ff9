package client

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/syscollective/saltpeter/api"
)

// Whoami returns the caller's name and role.
func (c *Client) Whoami(ctx context.Context) (Answer[api.Whoami], error) {
	return getJSON[api.Whoami](ctx, c, "auth/me")
}

// Tokens lists the API tokens. If all is true, the list includes recently revoked tokens.
func (c *Client) Tokens(ctx context.Context, all bool) (List[api.Token], error) {
	query := url.Values{}
	if all {
		query.Set("all", "true")
	}
	return listAll[api.Token](ctx, c, "tokens", query, noLimit)
}

// CreateToken creates an API token that expires after the given duration, or never if that is 0. The response contains
// the token's secret, which can't be retrieved later.
func (c *Client) CreateToken(ctx context.Context, name, role string, expires time.Duration) (Answer[api.Token], error) {
	body := api.TokenBody{Name: name, Role: role, Expires: api.Duration(max(expires, 0))}
	return doJSONRequest[api.Token](ctx, c, request{
		method: http.MethodPost, path: "tokens", body: body, nonIdempotent: true,
	})
}

// RevokeToken revokes the named API token.
func (c *Client) RevokeToken(ctx context.Context, name string) (Answer[api.Token], error) {
	return doJSONRequest[api.Token](ctx, c, request{
		method: http.MethodDelete, path: "tokens/" + pathEscape(name), nonIdempotent: true,
	})
}
