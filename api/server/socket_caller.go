package server

import (
	"context"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/accounts"
)

// userNameTimeout limits how long a directory service may delay a connection's first request.
const userNameTimeout = 2 * time.Second

// socketCaller identifies the user that opened a connection to the unix socket.
type socketCaller struct {
	name     string
	limitKey string // identifies the user in rate limits and stream limits
	isAdmin  bool
}

// socketCallerKey is the context key for a function that returns the connection's socketCaller.
type socketCallerKey struct{}

// withSocketCaller adds the user that opened conn to the context, if conn is a unix socket connection.
func (s *Server) withSocketCaller(ctx context.Context, conn net.Conn) context.Context {
	rawConn, ok := conn.(syscall.Conn)
	if !ok || conn.LocalAddr().Network() != "unix" {
		return ctx
	}
	p, ok := peerOf(rawConn)
	// Look up the name at the first request. Here, a slow directory service would keep all other connections waiting.
	return context.WithValue(ctx, socketCallerKey{}, sync.OnceValue(func() socketCaller {
		if !ok {
			return socketCaller{name: "unknown user", limitKey: "socket"}
		}
		return socketCaller{
			name:     p.name(ctx),
			limitKey: "uid " + strconv.FormatUint(uint64(p.uid), 10),
			isAdmin:  p.isAdmin(s.cfg.AdminGID),
		}
	}))
}

// socketCallerOf returns the user who sent a request over the unix socket.
//
// Only [Server.Serve] identifies users. If another http.Server accepted the connection, every caller counts as an
// admin, so that server must restrict access itself.
func socketCallerOf(r *http.Request) socketCaller {
	if caller, ok := r.Context().Value(socketCallerKey{}).(func() socketCaller); ok {
		return caller()
	}
	return socketCaller{name: "unknown user", limitKey: "socket", isAdmin: true}
}

// socketPeer is the process at the other end of a unix socket.
type socketPeer struct {
	uid    uint32
	groups []uint32
}

// isAdmin reports whether the peer is root, the user that this node runs as, or a member of adminGroup.
func (p *socketPeer) isAdmin(adminGroup int) bool {
	if p.uid == 0 || int(p.uid) == os.Geteuid() {
		return true
	}
	return adminGroup > 0 && slices.Contains(p.groups, uint32(adminGroup))
}

func (p *socketPeer) name(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, userNameTimeout)
	defer cancel()
	if name, err := accounts.UserName(ctx, p.uid); err == nil {
		return name
	}
	return "uid " + strconv.FormatUint(uint64(p.uid), 10)
}
