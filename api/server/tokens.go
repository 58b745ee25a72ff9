package server

import (
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// maxTokenLifetime limits how far in the future the expiry time of a new token may be.
const maxTokenLifetime = 10 * 365 * 24 * time.Hour

func toAPIToken(t *model.Token, now time.Time) api.Token {
	out := api.Token{
		Name:    t.Name,
		Role:    t.RoleSpec(),
		State:   "active",
		Created: api.Time(t.CreatedMillis),
		Actor:   t.Actor,
		Origin:  t.Origin,
		Expires: api.Time(t.ExpiresMillis),
		Revoked: api.Time(t.RevokedMillis),
	}
	switch {
	case t.RevokedMillis != 0:
		out.State = "revoked"
	case !t.ValidAt(now.UnixMilli()):
		out.State = "expired"
	}
	return out
}

func (c *apiCall) whoami() error {
	return c.respond(http.StatusOK, api.Whoami{
		Name:       c.actor.Name,
		Role:       model.FormatRoleSpec(c.caller.role, c.caller.groups),
		AuthMethod: c.caller.authMethod,
		From:       c.actor.Origin,
	})
}

// listTokens lists the tokens, sorted by name. If the "all" query parameter is set, it includes recently revoked
// tokens.
func (c *apiCall) listTokens() error {
	all := c.boolParam("all")
	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		// paginate sorts by key. A revoked token's name can be used again, so the key includes the creation time.
		tokens := map[string]api.Token{}
		for _, t := range view.Tokens() {
			if all || t.RevokedMillis == 0 {
				sortKey := fmt.Sprintf("%s %016d", t.Name, t.CreatedMillis)
				tokens[sortKey] = toAPIToken(&t, c.now())
			}
		}
		return paginate(c, view, cursorTokens, tokens)
	})
}

// createToken creates an API token. The response holds the only copy of its secret, because the cluster stores just the
// hash.
func (c *apiCall) createToken(body api.TokenBody) error {
	if err := model.CheckTokenName(body.Name); err != nil {
		return invalidFieldError("name", err.Error(), "")
	}
	token := model.Token{Name: body.Name}
	var err error
	if token.Role, token.Groups, err = model.ParseRoleSpec(body.Role); err != nil {
		return invalidFieldError("role", err.Error(),
			"such as viewer, operator, admin, or operator:db,web for the jobs of two groups")
	}
	lifetime := time.Duration(body.Expires)
	if lifetime > maxTokenLifetime {
		return invalidFieldError("expires", "is more than ten years", "leave it out for a token that does not expire")
	}
	if lifetime > 0 {
		token.ExpiresMillis = c.now().Add(max(lifetime, time.Millisecond)).UnixMilli()
	}

	// Revoke old tokens if the cluster has no room for another one.
	const noUser = "" // the new token is not a sign-on session
	if err := c.evictTokens(noUser); err != nil {
		return err
	}

	secret := api.NewSecret()
	token.Hash = model.DigestOf([]byte(secret))
	created, err := c.node.PutToken(c.ctx(), c.actor, token)
	if err != nil {
		return err
	}
	out := toAPIToken(&created, c.now())
	out.Secret = secret
	return c.respond(http.StatusCreated, out)
}

// revokesOwnToken reports whether the caller is asking to revoke its own token. Any role may do that, so that the owner
// of a leaked token need not find an admin first.
func (c *apiCall) revokesOwnToken() bool {
	return c.need == needTokens && c.r.Method == http.MethodDelete && c.caller.hasToken &&
		c.r.PathValue("token") == c.caller.name
}

func (c *apiCall) revokeToken() error {
	view, err := c.readStateForRequest()
	if err != nil {
		return err
	}
	name := c.r.PathValue("token")
	token, err := findTokenByName(view, name)
	if err != nil {
		return err
	}

	revoked, err := c.node.RevokeToken(c.ctx(), c.actor, token.Hash)
	if err != nil {
		return err
	}
	out := toAPIToken(&revoked, c.now())
	if after, err := c.readStateAfterWrite(); err == nil { // the token is revoked even if the count is unknown
		out.CanceledStarts = countCanceledStarts(view, after, name)
	}
	return c.respond(http.StatusOK, out)
}

// findTokenByName returns the token with the given name. It ignores revoked tokens.
func findTokenByName(view summary.View, name string) (model.Token, error) {
	var otherNames []string
	for _, token := range view.Tokens() {
		if token.RevokedMillis != 0 {
			continue
		}
		if token.Name == name {
			return token, nil
		}
		otherNames = append(otherNames, token.Name)
	}
	slices.Sort(otherNames)
	return model.Token{}, model.Errorf(model.CodeNotFound, "there is no token %q", name).
		WithHint("tokens: %s", joinNamesForHint(otherNames))
}
