package app

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api/server"
	"github.com/syscollective/saltpeter/app/files"
	"github.com/syscollective/saltpeter/config"
	"github.com/syscollective/saltpeter/internal/sleep"
	"github.com/syscollective/saltpeter/ui"
)

// startsSoon is how long who asks a node that starts waits for it. Where it takes longer, as with thousands of jobs, they are told how far it is.
const startsSoon = time.Second

// startAnswers answers in the API's place until the node can.
type startAnswers struct {
	percent atomic.Int32 // of the configuration files that are read
	held    *heldPorts   // nil: it answers nobody
	log     *slog.Logger
	listen  config.Listen
	stop    context.CancelFunc
	running sync.WaitGroup
}

// answerStarting begins to answer where the node listened before. On a first start that is the socket, and a port that was given to it.
func (a *App) answerStarting() *startAnswers {
	s := &startAnswers{held: a.opts.held, log: a.log.With("component", "api")}
	if a.opts.Seams.Listen != nil {
		s.held = nil
	}
	n := &a.opts.Node
	set, before := files.Before(n)
	listen := config.Effective(*n, set)
	if !before && n.Source("port") == "default" {
		listen.API = nil
	}
	s.begin(listen, &set)
	return s
}

func (s *startAnswers) begin(listen config.Listen, set *saltpeter.Settings) {
	ctx, stop := context.WithCancel(context.Background())
	s.listen, s.stop = listen, stop
	if s.held == nil {
		return
	}
	srv := server.Starting(s.problem, server.Config{Log: s.log, TLS: tlsFiles(set), ProblemPage: ui.ProblemPage(s.log)})
	serve := func(addr string, origin server.Origin, open func() (net.Listener, error)) {
		if ln, err := s.held.listen(addr, false, open); err == nil { // else the node itself says so if it needs it
			s.running.Go(func() { _ = srv.Serve(ctx, ln, origin) })
		}
	}
	s.running.Go(func() {
		if !sleep.For(ctx, startsSoon) {
			return
		}
		serve(listen.Socket, server.OriginSocket, func() (net.Listener, error) { return listenSocket(listen.Socket, groupID(ctx, socketGroup)) })
		for _, addr := range listen.API {
			serve(addr, server.OriginNetwork, func() (net.Listener, error) { return net.Listen("tcp", addr) })
		}
	})
}

// move has it answer where the node is to listen by its files, and nowhere else: another part may need the port.
func (s *startAnswers) move(to config.Listen, set saltpeter.Settings) {
	s.percent.Store(100)
	if slices.Equal(s.listen.API, to.API) {
		return
	}
	s.end()
	s.held.drop(to.API)
	s.begin(to, &set)
}

func (s *startAnswers) end() {
	s.stop()
	s.running.Wait()
}

func (s *startAnswers) problem() error {
	does := "it is opening its stored data"
	if read := s.percent.Load(); read < 100 {
		does = "it has read " + strconv.Itoa(int(read)) + "% of its configuration"
	}
	return saltpeter.Errorf(saltpeter.CodeUnavailable, "this node is starting: %s", does).WithHint("wait a moment, or ask another node")
}
