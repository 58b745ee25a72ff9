package app

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/app/configsync"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/ui"
)

// startupResponseDelay is how long a starting node keeps API clients waiting. If startup takes longer, as it does with
// thousands of jobs, the clients get an error that shows the node's progress.
const startupResponseDelay = time.Second

// startupProgressServer responds to API requests with "this node is starting" until the real API server is ready.
type startupProgressServer struct {
	percentRead atomic.Int32       // how much of the configuration has been read; set by the code that loads it
	sockets     *listenSocketCache // nil disables the server
	log         *slog.Logger
	issue       func(*tls.ClientHelloInfo, *model.Settings) (*tls.Certificate, error)
	listenAddrs config.ListenerAddresses
	cancel      context.CancelFunc
	wg          sync.WaitGroup
}

// startProgressServer starts a startupProgressServer on the addresses that the node used the last time it ran. If the
// node has never run, the server uses only the unix socket and any explicitly configured API port.
func (a *App) startProgressServer() *startupProgressServer {
	s := &startupProgressServer{
		sockets: a.opts.socketCache, log: a.log.With("component", "api"), issue: a.issueAPICertificate,
	}
	if a.opts.Hooks.Listen != nil { // a test has replaced the network
		s.sockets = nil
	}

	nodeCfg := &a.opts.Node
	settings, hasRunBefore := configsync.LastStartSettings(nodeCfg)
	listen := config.ListenAddresses(*nodeCfg, settings)
	if !hasRunBefore && nodeCfg.SettingSource("port") == "default" {
		listen.API = nil // the configuration files, which are not read yet, may name another port
	}
	s.start(listen, &settings)
	return s
}

// start begins serving in the background on the given listen addresses, once startupResponseDelay has passed.
func (s *startupProgressServer) start(listen config.ListenerAddresses, settings *model.Settings) {
	ctx, cancel := context.WithCancel(context.Background())
	s.listenAddrs = listen
	s.cancel = cancel
	if s.sockets == nil {
		return
	}

	srv := server.NewStartupPlaceholder(s.nodeStartingError, server.Config{
		Log: s.log, TLS: apiTLSFiles(settings), ErrorPage: ui.ErrorPage(s.log),
		IssueCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			return s.issue(hello, settings)
		},
	})
	serve := func(addr string, origin server.Origin, open func() (net.Listener, error)) {
		const markInUse = false // the socket stays open only if the real API server takes it over
		ln, err := s.sockets.listen(addr, markInUse, open)
		if err != nil {
			return // the node reports the error later, if it needs the address
		}
		s.wg.Go(func() { _ = srv.Serve(ctx, ln, origin) })
	}

	s.wg.Go(func() {
		if !sleep.For(ctx, startupResponseDelay) {
			return
		}
		serve(listen.Socket, server.OriginSocket, func() (net.Listener, error) {
			return listenUnixSocket(listen.Socket, lookupGroupID(ctx, socketGroup))
		})
		for _, addr := range listen.API {
			serve(addr, server.OriginNetwork, func() (net.Listener, error) { return net.Listen("tcp", addr) })
		}
	})
}

// switchAddresses moves the server to the addresses in the configuration files. Call it once those files have been
// read.
func (s *startupProgressServer) switchAddresses(addrs config.ListenerAddresses, settings model.Settings) {
	s.percentRead.Store(100)
	if slices.Equal(s.listenAddrs.API, addrs.API) {
		s.sockets.closeTCPExcept(addrs.API) // left over from before a restart within this process
		return
	}
	s.stop()
	s.sockets.closeTCPExcept(addrs.API) // another component may need the old ports
	s.start(addrs, &settings)
}

func (s *startupProgressServer) stop() {
	s.cancel()
	s.wg.Wait()
}

func (s *startupProgressServer) nodeStartingError() error {
	progress := "it is opening its stored data"
	if percent := s.percentRead.Load(); percent < 100 {
		progress = "it has read " + strconv.Itoa(int(percent)) + "% of its configuration"
	}
	return model.Errorf(model.CodeUnavailable, "this node is starting: %s", progress).
		WithHint("wait a moment, or ask another node")
}
