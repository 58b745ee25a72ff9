package server

import (
	"context"
	"crypto/subtle"
	"net"
	"net/http"
	"os"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// bearer reads the Authorization header. given says whether there is one; an error says what is wrong with it.
func bearer(h http.Header) (hash saltpeter.Digest, given bool, err error) {
	lines := h.Values("Authorization")
	if len(lines) == 0 {
		return hash, false, nil
	}
	scheme, secret, _ := strings.Cut(strings.TrimSpace(lines[0]), " ")
	secret = strings.TrimSpace(secret)
	switch {
	case len(lines) > 1:
		return hash, true, badCredentials("there are %d Authorization headers", len(lines))
	case !strings.EqualFold(scheme, "Bearer"):
		return hash, true, badCredentials("the Authorization header does not use the Bearer scheme")
	case !api.IsSecret(secret):
		return hash, true, badCredentials("the Authorization header does not contain a token: tokens begin with sp_ and have 51 characters")
	}
	return saltpeter.DigestOf([]byte(secret)), true, nil
}

func badCredentials(format string, args ...any) *saltpeter.Error {
	return saltpeter.Errorf(saltpeter.CodeUnauthenticated, format, args...).WithHint("send: Authorization: Bearer sp_…")
}

// tokenOf finds a token by the hash of its secret. How long that takes tells nobody the secret; the hashes are compared in
// constant time all the same.
func tokenOf(v summary.View, hash saltpeter.Digest) (saltpeter.Token, bool) {
	t, ok := v.Token(hash)
	return t, ok && subtle.ConstantTimeCompare(t.Hash[:], hash[:]) == 1
}

// peer is the process at the other end of a unix socket.
type peer struct {
	uid    uint32
	groups []uint32
}

// trusted says whether a peer is admin by what it is: root, the user that this node runs as, a member of the group.
func (p *peer) trusted(group int) bool {
	return p.uid == 0 || int(p.uid) == os.Geteuid() || group > 0 && slices.Contains(p.groups, uint32(group))
}

func (p *peer) name() string {
	id := strconv.FormatUint(uint64(p.uid), 10)
	if u, err := user.LookupId(id); err == nil {
		return u.Username
	}
	return "uid " + id
}

type peerKey struct{}

// caller is what is known of who opened a connection of the unix socket.
type caller struct {
	name  string
	key   string // for the limits
	admin bool
}

// withPeer notes which user of this host opened a connection of the unix socket.
func (s *Server) withPeer(ctx context.Context, conn net.Conn) context.Context {
	sc, ok := conn.(syscall.Conn)
	if !ok || conn.LocalAddr().Network() != "unix" {
		return ctx
	}
	who := caller{name: "unknown user", key: "socket"}
	if p, ok := peerOf(sc); ok {
		who = caller{name: p.name(), key: "uid " + strconv.FormatUint(uint64(p.uid), 10), admin: p.trusted(s.cfg.Group)}
	}
	return context.WithValue(ctx, peerKey{}, who)
}

// callerOf gives the caller of a request over the socket. Without withPeer, which Serve uses, nobody looked at the connection:
// then every caller is admin, and whoever serves the Handler answers for that.
func callerOf(r *http.Request) caller {
	if who, ok := r.Context().Value(peerKey{}).(caller); ok {
		return who
	}
	return caller{name: "unknown user", key: "socket", admin: true}
}
