package wrapper

import (
	"context"
	"crypto/sha256"
	"errors"
	"testing"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/test/contract"
	"github.com/syscollective/saltpeter/internal/wire"
)

// spoken is a fake node's record, asked by messages. Each wrapper has a connection.
type spoken struct {
	net   fakeNet
	links map[saltpeter.Nonce]Link
}

func secretOf(n saltpeter.Nonce) []byte {
	for _, s := range contract.Secrets {
		if sha256.Sum256(s) == n {
			return s
		}
	}
	return nil
}

// dial connects a wrapper anew.
func (s spoken) dial(ctx context.Context, who saltpeter.Nonce) (Link, error) {
	l, err := s.net.Dial(ctx, "wss://a")
	if err == nil {
		s.links[who] = l
		_, err = l.Recv(ctx) // the challenge
	}
	return l, err
}

// ask sends a message, and gives the first of some types that comes back. An answer that opens a target comes with an ack, before or after
// it, which must not be taken for that of the next update.
func ask(ctx context.Context, l Link, m *wire.Message, types ...wire.Type) (*wire.Message, error) {
	if err := l.Send(ctx, m); err != nil {
		return nil, err
	}
	got, err := answer(ctx, l, append(types, wire.TypeAck)...)
	switch {
	case err != nil:
	case got.Type == wire.TypeAck:
		return answer(ctx, l, types...)
	case got.Type == wire.TypeGrant || got.Next > 0:
		_, err = answer(ctx, l, wire.TypeAck)
	}
	return got, err
}

func answer(ctx context.Context, l Link, types ...wire.Type) (*wire.Message, error) {
	for {
		m, err := l.Recv(ctx)
		if err != nil {
			return nil, err
		}
		for _, want := range types {
			if m.Type == want {
				return m, nil
			}
		}
	}
}

func (s spoken) Start(ctx context.Context, a saltpeter.GrantRequest) (saltpeter.GrantResponse, error) {
	l, err := s.dial(ctx, a.Nonce)
	if err != nil {
		return saltpeter.GrantResponse{}, err
	}
	if _, err := ask(ctx, l, &wire.Message{Type: wire.TypeHello, Nonce: a.Nonce[:]}, wire.TypeRuns); err != nil {
		return saltpeter.GrantResponse{}, err
	}
	m, err := ask(ctx, l, &wire.Message{Type: wire.TypeStart, Ask: a.Ask}, wire.TypeGrant, wire.TypeRefused)
	if err != nil {
		return saltpeter.GrantResponse{}, err
	}
	return saltpeter.GrantResponse{Granted: m.Type == wire.TypeGrant, Spec: m.Spec}, nil
}

func (s spoken) Resume(ctx context.Context, a saltpeter.ResumeRequest) (saltpeter.ResumeResponse, error) {
	l, err := s.dial(ctx, a.Nonce)
	if err != nil {
		return saltpeter.ResumeResponse{}, err
	}
	m, err := ask(ctx, l, &wire.Message{Type: wire.TypeResume, RunNum: a.Ref.Run, Secret: secretOf(a.Nonce)}, wire.TypeGrant, wire.TypeResumed)
	if err != nil {
		return saltpeter.ResumeResponse{}, err
	}
	state, _ := saltpeter.ParseTargetState(m.State)
	return saltpeter.ResumeResponse{Winner: m.Next > 0, State: state, Done: m.Done, Next: m.Next, Spec: m.Spec}, nil
}

func (s spoken) Report(ctx context.Context, reports []saltpeter.Report) ([]saltpeter.ReportResponse, error) {
	l := s.links[reports[0].Nonce]
	var last *wire.Message
	for _, u := range reports[0].Updates {
		var err error
		switch u.Kind {
		case saltpeter.UpdateOutput:
			err = l.SendFrame(ctx, &wire.Frame{Kind: wire.FrameOutput, Seq: u.Seq, Data: u.Data})
		case saltpeter.UpdateSkip:
			err = l.SendFrame(ctx, &wire.Frame{Kind: wire.FrameSkip, Seq: u.Seq, Covers: u.Covers, Skipped: u.Skipped})
		case saltpeter.UpdateStarted:
			err = l.Send(ctx, &wire.Message{Type: wire.TypeStarted})
		case saltpeter.UpdateDeclined:
			err = l.Send(ctx, &wire.Message{Type: wire.TypeDeclined, Code: u.Code})
		case saltpeter.UpdateResult:
			err = l.Send(ctx, &wire.Message{Type: wire.TypeResult, Seq: u.Seq, Code: u.Code})
		default:
			err = errors.New("no such word")
		}
		if err == nil {
			last, err = answer(ctx, l, wire.TypeAck)
		}
		if err != nil {
			return nil, err
		}
	}
	return []saltpeter.ReportResponse{{Ref: reports[0].Ref, Next: last.Next, Started: last.Started, Done: last.Ended}}, nil
}

func TestFakeNodesKeepTheContract(t *testing.T) {
	contract.TestWrappers(t, true, func(t *testing.T) (contract.Wrappers, saltpeter.GrantRequest) {
		s := spoken{net: fakeNet{"wss://a": &node{rec: newRecord(spec1())}}, links: map[saltpeter.Nonce]Link{}}
		t.Cleanup(s.net["wss://a"].cutAll)
		return s, saltpeter.GrantRequest{Ref: saltpeter.TargetRef{Run: 1}}
	})
}
