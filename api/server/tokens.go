package server

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// maxExpiry is the longest life of a token that ends at all.
const maxExpiry = 10 * 365 * 24 * time.Hour

func tokenShape(t *saltpeter.Token, now time.Time) api.Token {
	out := api.Token{Name: t.Name, Role: t.Grant(), State: "active", Created: api.Time(t.CreatedMillis), Actor: t.Actor,
		Origin: t.Origin, Expires: api.Time(t.ExpiresMillis), Revoked: api.Time(t.RevokedMillis)}
	switch {
	case t.RevokedMillis != 0:
		out.State = "revoked"
	case !t.Good(now.UnixMilli()):
		out.State = "expired"
	}
	return out
}

func (c *call) whoami() error {
	return c.reply(http.StatusOK, api.Whoami{Name: c.by.Name, Role: saltpeter.GrantText(c.who.role, c.who.groups), How: c.who.how, From: c.by.Origin})
}

// listTokens lists the tokens by name, with all=1 also those that were revoked not long ago.
func (c *call) listTokens() error {
	all := c.flag("all")
	return c.watch(func(v summary.View) (any, error) {
		tokens := map[string]api.Token{}
		for _, t := range v.Tokens() {
			if all || t.RevokedMillis == 0 {
				tokens[fmt.Sprintf("%s %016d", t.Name, t.CreatedMillis)] = tokenShape(&t, c.s.cfg.Now())
			}
		}
		return pageOf(c, v, cursorTokens, tokens)
	})
}

func (c *call) createToken(body api.TokenBody) error {
	if err := saltpeter.CheckTokenName(body.Name); err != nil {
		return fieldError("name", err.Error(), "")
	}
	t := saltpeter.Token{Name: body.Name}
	var err error
	if t.Role, t.Groups, err = saltpeter.ParseGrant(body.Role); err != nil {
		return fieldError("role", err.Error(), "such as viewer, operator, admin, or operator:db,web for the jobs of two groups")
	}
	if life := time.Duration(body.Expires); life > maxExpiry {
		return fieldError("expires", "is more than ten years", "leave it out for a token that does not expire")
	} else if life > 0 {
		t.ExpiresMillis = c.s.cfg.Now().Add(max(life, time.Millisecond)).UnixMilli()
	}
	if err := c.makeRoom(""); err != nil {
		return err
	}
	secret := api.NewSecret()
	t.Hash = saltpeter.DigestOf([]byte(secret))
	made, err := c.s.cfg.Node.PutToken(c.r.Context(), c.by, t)
	if err != nil {
		return err
	}
	shape := tokenShape(&made, c.s.cfg.Now())
	shape.Secret = secret
	return c.reply(http.StatusCreated, shape)
}

// endsOwn reports whether a request revokes the token that it came with: whoever it leaked from need not find an admin first.
func (c *call) endsOwn() bool {
	return c.access == needTokens && c.r.Method == http.MethodDelete && c.who.token && c.r.PathValue("token") == c.who.name
}

func (c *call) revokeToken() error {
	v, err := c.view()
	if err != nil {
		return err
	}
	name := c.r.PathValue("token")
	var names []string
	for _, t := range v.Tokens() {
		if t.RevokedMillis != 0 {
			continue
		}
		if names = append(names, t.Name); t.Name != name {
			continue
		}
		revoked, err := c.s.cfg.Node.RevokeToken(c.r.Context(), c.by, t.Hash)
		if err != nil {
			return err
		}
		return c.reply(http.StatusOK, tokenShape(&revoked, c.s.cfg.Now()))
	}
	slices.Sort(names)
	return saltpeter.Errorf(saltpeter.CodeNotFound, "there is no token %q", name).
		WithHint("tokens: %s", strings.Join(names[:min(len(names), 20)], ", "))
}
