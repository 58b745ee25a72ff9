package wrapper

import (
	"context"
	"crypto/sha256"
	"errors"
	"slices"
	"testing"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/test/contract"
	"github.com/syscollective/saltpeter/internal/wire"
)

// protocolClient implements contract.WrapperBackend by sending protocol messages to a fake node. It has one connection
// for each wrapper.
type protocolClient struct {
	net   fakeNet
	links map[model.Nonce]Link
}

func secretForNonce(nonce model.Nonce) []byte {
	for _, secret := range contract.WrapperSecrets {
		if sha256.Sum256(secret) == nonce {
			return secret
		}
	}
	return nil
}

// dial opens a new connection for the wrapper with the given nonce.
func (c protocolClient) dial(ctx context.Context, nonce model.Nonce) (Link, error) {
	l, err := c.net.Dial(ctx, "wss://a")
	if err == nil {
		c.links[nonce] = l
		_, err = l.Recv(ctx) // the challenge
	}
	return l, err
}

// roundTrip sends msg, and returns the first response that has one of the given types. A response that opens a target
// for updates comes with an ack, before or after it. roundTrip consumes that ack, so that it is not mistaken for the
// ack of the next update.
func roundTrip(ctx context.Context, l Link, msg *wire.Message, types ...wire.Type) (*wire.Message, error) {
	if err := l.Send(ctx, msg); err != nil {
		return nil, err
	}
	got, err := receiveType(ctx, l, append(types, wire.TypeAck)...)
	if err != nil {
		return got, err
	}
	switch {
	case got.Type == wire.TypeAck:
		return receiveType(ctx, l, types...)
	case got.Type == wire.TypeGrant || got.NextSeq > 0:
		_, err = receiveType(ctx, l, wire.TypeAck)
	}
	return got, err
}

func receiveType(ctx context.Context, l Link, types ...wire.Type) (*wire.Message, error) {
	for {
		msg, err := l.Recv(ctx)
		if err != nil {
			return nil, err
		}
		if slices.Contains(types, msg.Type) {
			return msg, nil
		}
	}
}

func (c protocolClient) Start(ctx context.Context, req model.GrantRequest) (model.GrantResponse, error) {
	l, err := c.dial(ctx, req.Nonce)
	if err != nil {
		return model.GrantResponse{}, err
	}
	hello := &wire.Message{Type: wire.TypeHello, Nonce: req.Nonce[:]}
	if _, err := roundTrip(ctx, l, hello, wire.TypeRuns); err != nil {
		return model.GrantResponse{}, err
	}
	msg, err := roundTrip(ctx, l, &wire.Message{Type: wire.TypeStart, RequestNum: req.RequestNum}, wire.TypeGrant,
		wire.TypeRefused)
	if err != nil {
		return model.GrantResponse{}, err
	}
	return model.GrantResponse{Granted: msg.Type == wire.TypeGrant, Spec: msg.Spec}, nil
}

func (c protocolClient) Resume(ctx context.Context, req model.ResumeRequest) (model.ResumeResponse, error) {
	l, err := c.dial(ctx, req.Nonce)
	if err != nil {
		return model.ResumeResponse{}, err
	}
	msg, err := roundTrip(ctx, l, &wire.Message{
		Type: wire.TypeResume, RunNum: req.Ref.Run, Secret: secretForNonce(req.Nonce),
	}, wire.TypeGrant, wire.TypeResumed)
	if err != nil {
		return model.ResumeResponse{}, err
	}
	state, _ := model.ParseTargetState(msg.State)
	return model.ResumeResponse{
		HoldsGrant: msg.NextSeq > 0, State: state, Done: msg.Done, NextSeq: msg.NextSeq, Spec: msg.Spec,
	}, nil
}

func (c protocolClient) Report(ctx context.Context, reports []model.Report) ([]model.ReportResponse, error) {
	l := c.links[reports[0].Nonce]
	var last *wire.Message
	for _, update := range reports[0].Updates {
		var err error
		switch update.Kind {
		case model.UpdateOutput:
			err = l.SendFrame(ctx, &wire.Frame{Kind: wire.FrameOutput, Seq: update.Seq, Data: update.Data})
		case model.UpdateSkip:
			err = l.SendFrame(ctx, &wire.Frame{
				Kind: wire.FrameSkip, Seq: update.Seq, SeqSpan: update.SeqSpan, SkippedBytes: update.SkippedBytes,
			})
		case model.UpdateStarted:
			err = l.Send(ctx, &wire.Message{Type: wire.TypeStarted})
		case model.UpdateDeclined:
			err = l.Send(ctx, &wire.Message{Type: wire.TypeDeclined, Code: update.Code})
		case model.UpdateResult:
			err = l.Send(ctx, &wire.Message{Type: wire.TypeResult, Seq: update.Seq, Code: update.Code})
		default:
			err = errors.New("no such word")
		}
		if err == nil {
			last, err = receiveType(ctx, l, wire.TypeAck)
		}
		if err != nil {
			return nil, err
		}
	}
	return []model.ReportResponse{
		{Ref: reports[0].Ref, NextSeq: last.NextSeq, Started: last.Started, Done: last.FinalCommitted},
	}, nil
}

func TestFakeNodeSatisfiesContract(t *testing.T) {
	contract.TestWrappers(t, true, func(t *testing.T) (contract.WrapperBackend, model.GrantRequest) {
		client := protocolClient{
			net: fakeNet{"wss://a": &fakeNode{state: newFakeState(defaultSpec())}}, links: map[model.Nonce]Link{},
		}
		t.Cleanup(client.net["wss://a"].closeLinks)
		return client, model.GrantRequest{Ref: model.TargetRef{Run: 1}}
	})
}
