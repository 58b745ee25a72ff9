package wrapper

import (
	"time"

	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/internal/wire"
)

// onCheckMessage handles a node's request to find out which gateways this machine reaches. The wrapper dials them in
// the background, and reports on the connection l.
func (s *Session) onCheckMessage(l *gatewayLink, msg *wire.Message) {
	l.isChecking = !msg.Done
	if msg.Done {
		return
	}
	s.updateGatewayURLs(msg.URLs)
	urls := s.urls
	s.wg.Go(func() {
		ctx := l.ctx
		sleep.For(ctx, time.Duration(msg.AfterMS)*time.Millisecond)
		report := &wire.Message{Type: wire.TypeCheck, Gateways: checkGateways(ctx, s.deps.Dialer, urls, s.opts.Cluster)}
		select {
		case l.outgoing <- outboundMessage{msg: report}:
		case <-ctx.Done():
		}
	})
}

// mustFinishCheck reports whether the wrapper must stay until its node has the result of a check. Otherwise a machine
// that runs only short commands would never report a dial that times out.
func (s *Session) mustFinishCheck() bool {
	return s.current != nil && s.current.isChecking && !s.current.unresponsive(s.now) && !s.stopRequested
}
