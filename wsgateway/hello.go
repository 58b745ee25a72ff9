package wsgateway

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/wire"
)

// A newly launched wrapper opens its session with a "hello" message, which carries two credentials. The start token
// shows that the cluster launched the wrapper. The proof is a signature that shows which machine the wrapper runs on.
// If both are valid, the gateway responds with the list of runs that the wrapper should start.

// noOrdinal is a placeholder for the run's index in a response. It is used when the response is not about any
// particular run.
const noOrdinal = 0

// keyingMaterialBytes is how many bytes the gateway and the wrapper each export from their TLS connection.
const keyingMaterialBytes = 32

// handleHello handles a wrapper's opening message. It verifies the wrapper's start token and its machine's identity,
// and then sends the wrapper its runs.
func (s *session) handleHello(ctx context.Context, msg *wire.Message) error {
	// A session opens only once. s.standby is set if it has opened as a standby wrapper, which waits for launches.
	if s.runsSent || s.helloRejected || s.standby != nil {
		return newProtocolViolation("second hello")
	}
	claimed, err := parseHello(msg)
	if err != nil {
		return err
	}

	// A wrapper that was told to retry sends the message again, but must not change its identity.
	if s.wrapper != nil && !s.wrapper.matches(claimed) {
		return newProtocolViolation("hello changed")
	}

	err = s.verifyToken(ctx, claimed.info.Launch, msg.Token)
	if errors.Is(err, ErrTokenUnchecked) {
		return s.askWrapperToRetry(noOrdinal, "the token can't be checked here yet")
	}
	if err != nil {
		s.gateway.logRateLimited(slog.LevelInfo, msg.Machine, "start token refused",
			"launch", msg.Launch, "machine", msg.Machine, "err", err)
		return s.rejectHello(wire.TokenRefused)
	}

	tlsBinding, err := s.tlsKeyingMaterial()
	if err != nil {
		return err
	}
	cluster := s.gateway.cfg.Cluster
	transcript := wire.HandshakeTranscript(cluster, msg.Launch, msg.Machine, msg.Nonce, s.challenge[:], tlsBinding)
	if err := s.verifyIdentity(ctx, msg, transcript); err != nil {
		return s.rejectIdentity(msg, err)
	}

	// Count the session only once, even if the message is repeated.
	if s.wrapper == nil {
		if !s.gateway.reserveMachineSessionSlot(claimed.info.Machine) {
			return errTooManySessions
		}
		s.mu.Lock() // the batcher reads s.wrapper when it rejects the updates of a resumed run
		s.wrapper = claimed
		s.mu.Unlock()
		s.markAuthenticated()
	}
	return s.fetchAndSendAssignedRuns(ctx)
}

// verifyToken checks the token that a wrapper was started with. The check times out after limits.Ask.
func (s *session) verifyToken(ctx context.Context, launch model.LaunchID, token string) error {
	ctx, cancel := s.requestContext(ctx)
	defer cancel()
	return s.gateway.cfg.Tokens.Verify(ctx, launch, token)
}

// parseHello validates a hello message and returns the identity that the wrapper claims in it.
func parseHello(msg *wire.Message) (*wrapperIdentity, error) {
	if msg.Version != wire.Version {
		return nil, newProtocolViolation("unsupported protocol version")
	}
	info := parseWrapperInfo(msg)
	if info == nil || len(msg.Nonce) != len(model.Nonce{}) {
		return nil, newMalformedMessageError("hello without launch, machine or nonce")
	}
	if len(msg.Token) > maxTokenLen || len(msg.Text) > maxTextLen {
		return nil, newMalformedMessageError("hello is too long")
	}
	info.Remark = msg.Text
	return &wrapperIdentity{info: *info, nonce: model.Nonce(msg.Nonce)}, nil
}

// parseWrapperInfo extracts the fields that hello and resume messages share. It returns nil if they are invalid.
func parseWrapperInfo(msg *wire.Message) *model.WrapperInfo {
	launch, err := model.ParseLaunchID(msg.Launch)
	if err != nil || !hasValidNames(msg) {
		return nil
	}
	return &model.WrapperInfo{
		Launch: launch, Machine: msg.Machine, BootID: msg.BootID, Host: msg.Host, Version: msg.WrapperVersion,
		PID1Start: msg.PID1Start,
	}
}

// hasValidNames reports whether msg has a machine name, and all fields that describe the machine are within
// maxNameLen.
func hasValidNames(msg *wire.Message) bool {
	longest := max(len(msg.Machine), len(msg.BootID), len(msg.Host), len(msg.WrapperVersion), len(msg.PID1Start))
	return msg.Machine != "" && longest <= maxNameLen
}

// verifyIdentity checks the identity of the machine that sent the message. msg.Proof must be that machine's signature
// of the given transcript.
func (s *session) verifyIdentity(ctx context.Context, msg *wire.Message, transcript []byte) error {
	ctx, cancel := s.requestContext(ctx)
	defer cancel()
	return s.gateway.cfg.Identity.Verify(ctx, msg.Machine, msg.Proof, transcript)
}

// rejectIdentity tells a wrapper that its identity could not be verified. The wrapper must reconnect to try again, so
// one connection can cause at most one failed key lookup.
func (s *session) rejectIdentity(msg *wire.Message, verifyErr error) error {
	if errors.Is(verifyErr, ErrIdentityRefused) {
		s.gateway.logRateLimited(slog.LevelWarn, msg.Machine, "machine's proof refused",
			"machine", msg.Machine, "launch", msg.Launch, "err", verifyErr)
		return s.rejectHello("identity refused")
	}

	// Another node may be able to get the machine's key, so this rejection is not final.
	s.gateway.logRateLimited(slog.LevelWarn, msg.Machine, "can't get the machine's key",
		"machine", msg.Machine, "err", verifyErr)
	s.helloRejected = true
	return s.send(&wire.Message{Type: wire.TypeRefused, Text: "identity can't be checked here: try another node"})
}

// tlsKeyingMaterial returns bytes that are unique to this TLS connection, or nil without TLS. The machine signs them,
// so its proof of identity is valid only on this connection.
func (s *session) tlsKeyingMaterial() ([]byte, error) {
	tlsConn, ok := s.conn.(*tls.Conn)
	if !ok {
		return nil, nil
	}
	state := tlsConn.ConnectionState()
	material, err := state.ExportKeyingMaterial(wire.ExporterLabel, nil, keyingMaterialBytes)
	if err != nil {
		return nil, newProtocolViolation("connection can't be bound to a proof")
	}
	return material, nil
}

// fetchAndSendAssignedRuns asks the leader for the runs that are assigned to this session's wrapper, and sends the list
// to the wrapper.
func (s *session) fetchAndSendAssignedRuns(ctx context.Context) error {
	ctx, cancel := s.requestContext(ctx)
	defer cancel()
	runs, err := s.gateway.cfg.Leader.Hello(ctx, s.wrapper.info)
	switch {
	case err != nil && model.CodeOf(err) == model.CodeNotFound:
		return s.rejectHello("no such launch")
	case err != nil:
		s.gateway.log.Debug("no leader response to hello", "launch", s.wrapper.info.Launch.String(), "err", err)
		return s.askWrapperToRetry(noOrdinal, "no answer from the leader")
	case len(runs) > s.gateway.limits.SessionRuns:
		return newProtocolViolation("too many runs in one launch")
	}

	// Later messages refer to each run by its index in this list.
	s.runsSent = true
	for i := range runs {
		if _, err := s.findOrAddTarget(i, runs[i].Ref); err != nil {
			return err
		}
	}
	return s.send(&wire.Message{Type: wire.TypeRuns, Runs: toRunAssignments(runs)})
}

func toRunAssignments(runs []model.LaunchedRun) []wire.RunAssignment {
	entries := make([]wire.RunAssignment, len(runs))
	for i := range runs {
		r := &runs[i]
		entries[i] = wire.RunAssignment{
			RunNum:        r.Ref.Run,
			Target:        r.Ref.Target,
			Run:           r.Run,
			Job:           r.Job,
			Lockfile:      r.Lockfile,
			AllowOverlap:  r.AllowOverlap,
			State:         r.State.String(),
			HeartbeatMS:   r.Heartbeat.Milliseconds(),
			StartWindowMS: r.StartWindow.Milliseconds(),
			StartDelayMS:  r.StartDelay.Milliseconds(),
		}
	}
	return entries
}

// rejectHello answers the wrapper's "hello" message with a permanent refusal. The connection stays open, because the
// wrapper may still resume an earlier run. The connection remains subject to the limits for unauthenticated peers.
func (s *session) rejectHello(text string) error {
	s.gateway.metrics.requests.WithLabelValues("turned down").Inc()
	s.helloRejected = true
	return s.send(&wire.Message{Type: wire.TypeRefused, Final: true, Text: text})
}
