package server

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
)

// A session is the token that a person gets by signing in at a provider. Its origin tells it from those that admins make.

const (
	maxSessions = 20 // of one person; the next one ends the oldest
	// spareTokens are kept free by ending sessions, for those who make tokens on several nodes at once.
	spareTokens = 10
	// maxEnded bounds how many tokens are revoked to make room for one: each takes a change of the replicated state.
	maxEnded    = 20
	signOutWait = 5 * time.Second // for the leader
)

func isSession(t *saltpeter.Token) bool { return strings.HasPrefix(t.Origin, signOnOrigin+" ") }

// sessionName makes the name of a person's next session, and personOf reads the person from it.
func sessionName(person, random string) string {
	return person + "-" + strings.ToLower(random[:6])
}

func personOf(session *saltpeter.Token) string {
	return session.Name[:max(strings.LastIndexByte(session.Name, '-'), 0)]
}

// makeRoom revokes tokens before there is another one: sessions that have expired, and the oldest ones of a person who has too many. Once
// there are nearly as many tokens as there may be, whatever has expired goes too, and then the oldest sessions of others.
func (c *call) makeRoom(person string) error {
	v, err := c.s.cfg.Node.Read(c.r.Context(), false)
	if err != nil {
		return err
	}
	active := slices.DeleteFunc(slices.Clone(v.Tokens()), func(t saltpeter.Token) bool { return t.RevokedMillis != 0 })
	now, own := c.s.cfg.Now().UnixMilli(), 1-maxSessions
	for i := range active {
		if t := &active[i]; person != "" && isSession(t) && t.Good(now) && personOf(t) == person {
			own++
		}
	}
	slices.SortStableFunc(active, func(a, b saltpeter.Token) int {
		if a.Good(now) != b.Good(now) {
			if b.Good(now) {
				return -1
			}
			return 1
		}
		return cmp.Compare(a.CreatedMillis, b.CreatedMillis)
	})
	over, ended := len(active)+spareTokens-saltpeter.MaxTokens, 0
	for i := range active {
		t := &active[i]
		session, good := isSession(t), t.Good(now)
		excess := own > 0 && session && good && personOf(t) == person
		switch {
		case excess, session && !good:
		case over > 0 && (session || !good):
		default:
			continue
		}
		if _, err := c.s.cfg.Node.RevokeToken(c.r.Context(), c.by, t.Hash); err != nil {
			return err
		}
		if over--; excess {
			own--
		}
		if ended++; ended == maxEnded {
			break
		}
	}
	return nil
}

// SignOut takes the browser's token away, and revokes it if it is a session. A token that was pasted in may be in use elsewhere.
func (s *Server) SignOut(w http.ResponseWriter, r *http.Request) error {
	setCookie(w, r, "", -1)
	return s.call(w, r, OriginNetwork).endSession(saltpeter.Digest{})
}

// endSession revokes the session that the browser has a cookie of, unless it is the one to keep.
func (c *call) endSession(keep saltpeter.Digest) error {
	hash, given, err := c.credentials()
	if err != nil || !given || !c.cookie || hash == keep {
		return nil //nolint:nilerr // there is nothing to end
	}
	ctx, cancel := context.WithTimeout(c.r.Context(), signOutWait)
	defer cancel()
	v, err := c.s.cfg.Node.Read(ctx, false) // this node alone may not know the token yet
	if err != nil {
		var unread error
		if v, unread = c.s.cfg.Node.Read(c.r.Context(), true); unread != nil {
			return err
		}
	}
	t, ok := tokenOf(v, hash)
	if !ok {
		return err
	}
	if !isSession(&t) || !t.Good(c.s.cfg.Now().UnixMilli()) {
		return nil
	}
	if err == nil {
		c.by.Name = t.Name
		_, err = c.s.cfg.Node.RevokeToken(ctx, c.by, hash)
	}
	if err != nil {
		return saltpeter.Errorf(saltpeter.CodeUnavailable, "this browser is signed out, but the cluster could not revoke its token, which stays valid until %s: %w",
			stampOf(t.ExpiresMillis), err).WithHint("once the cluster has a leader, an admin can end it: spctl token revoke %s", t.Name)
	}
	return nil
}

// replaceSession ends the session that the browser has had until now, where it gets another token. If that fails, it ends by itself.
func (c *call) replaceSession(by saltpeter.Digest) {
	if err := c.endSession(by); err != nil {
		c.s.cfg.Log.Warn("the browser's previous session could not be revoked", "request", c.by.Request, "err", err)
	}
}
