package peer

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/internal/model"
)

// fakeCluster is a Cluster that serves all requests locally, as if this node were the leader and every other member.
type fakeCluster struct {
	handlers Handlers
	members  []cluster.Member
	callErrs []error // returned by the next calls instead of handling them
	handled  int
	remote   bool // encode requests as if the leader were another node
}

func (fake *fakeCluster) Call(
	ctx context.Context, _ cluster.Priority, kind byte, req any, encode func() ([]byte, error),
) (any, error) {
	if len(fake.callErrs) > 0 {
		err := fake.callErrs[0]
		fake.callErrs = fake.callErrs[1:]
		return nil, err
	}
	fake.handled++
	if !fake.remote {
		return fake.handlers.ServeLeader(ctx, kind, req)
	}
	payload, err := encode()
	if err != nil {
		return nil, err
	}
	return fake.handlers.ServeLeader(ctx, kind, payload)
}

func (fake *fakeCluster) Ask(
	ctx context.Context, _ string, _ cluster.Priority, kind byte, payload []byte,
) ([]byte, error) {
	return fake.handlers.ServeNode(ctx, kind, payload)
}

func (fake *fakeCluster) Barrier(context.Context) (uint64, error) { return 0, cluster.ErrNotLeader }
func (fake *fakeCluster) Members() []cluster.Member               { return fake.members }

func alwaysMember() error { return nil }

// Nodes of different versions exchange these numbers, so they must not change.
func TestKindNumbersAreStable(t *testing.T) {
	for i, k := range []LeaderKind{
		Hello, Start, Resume, Report, RefuseLock, Heartbeats, CommitCommand, RemoveMember, TransferLeadership,
		DiagnoseMinion,
		ReloadFiles, UpdateStandbys, FinishPush,
	} {
		if int(k.Number) != i+1 {
			t.Errorf("leader request kind %d = %+v, want its number unchanged", i+1, k)
		}
	}
	for i, k := range []Kind{
		Segment, Output, Status, Health, MissingSegments, Salt, SaltMasters, ListStandbys, DispatchLaunch, TestChannel,
	} {
		if int(k.Number) != i+1 {
			t.Errorf("request kind %d = %+v, want its number unchanged", i+1, k)
		}
	}
}

// Responses are the same whether the leader is this node or another one. A user-facing error arrives without its cause.
// Any other error is passed through, so that the request can be retried.
func TestAskLeaderResponses(t *testing.T) {
	userErr := &model.Error{Code: model.CodeConflict, Message: "no room", Hint: "make some", Err: io.EOF}
	otherErr := errors.New("broken")
	newHandler := func(err error) LeaderHandler {
		return NewLeaderHandler(func(_ context.Context, n int) (int, error) { return 2 * n, err })
	}
	for _, remote := range []bool{true, false} {
		fake := &fakeCluster{
			remote: remote,
			handlers: NewHandlers(map[LeaderKind]LeaderHandler{
				Hello: newHandler(nil), Start: newHandler(userErr), Resume: newHandler(otherErr),
			}, nil),
		}
		c := NewClient(fake, alwaysMember)
		if got, err := AskLeader[int](t.Context(), c, Hello, 21); got != 42 || err != nil {
			t.Errorf("remote %t: AskLeader = %d, %v, want 42", remote, got, err)
		}
		if got, err := AskLeader[int64](t.Context(), c, Hello, uint8(21)); got != 42 || err != nil {
			t.Errorf("remote %t: AskLeader with other integer types = %d, %v, want 42", remote, got, err)
		}
		_, err := AskLeader[int](t.Context(), c, Start, 1)
		if e, ok := errors.AsType[*model.Error](err); !ok || e.Code != userErr.Code ||
			e.Message != userErr.Message || e.Hint != userErr.Hint || e.Err != nil {
			t.Errorf("remote %t: error = %#v, want the user error without its cause", remote, err)
		}
		if _, err := AskLeader[int](t.Context(), c, Resume, 1); !errors.Is(err, otherErr) {
			t.Errorf("remote %t: error = %v, want the handler's error", remote, err)
		}
		if _, err := AskLeader[int](t.Context(), c, Report, 1); err == nil ||
			!strings.Contains(err.Error(), "does not support") {
			t.Errorf("remote %t: error = %v, want an unknown-kind error", remote, err)
		}
	}
}

// unencodable is a value whose CBOR encoding always fails.
type unencodable struct{ n int }

func (unencodable) MarshalCBOR() ([]byte, error) { return nil, errors.New("it was encoded") }

// The leader does not encode requests to itself, including those that a handler makes while it serves another request.
func TestAskLeaderSkipsEncodingOnLeader(t *testing.T) {
	fake := &fakeCluster{}
	c := NewClient(fake, alwaysMember)
	fake.handlers = NewHandlers(map[LeaderKind]LeaderHandler{
		Hello: NewLeaderHandler(func(ctx context.Context, o unencodable) (unencodable, error) {
			got, err := AskLeader[unencodable](ctx, c, Start, unencodable{o.n + 1})
			return unencodable{10 * got.n}, err
		}),
		Start: NewLeaderHandler(func(_ context.Context, o unencodable) (unencodable, error) {
			return unencodable{o.n + 1}, nil
		}),
	}, nil)
	if got, err := AskLeader[unencodable](t.Context(), c, Hello, unencodable{1}); err != nil || got.n != 30 {
		t.Errorf("AskLeader on the leader = %+v, %v, want 30 without encoding", got, err)
	}
	fake.remote = true
	if _, err := AskLeader[unencodable](t.Context(), c, Hello, unencodable{1}); err == nil ||
		!strings.Contains(err.Error(), "it was encoded") {
		t.Errorf("remote AskLeader = %v, want an encoding error", err)
	}
}

func TestAskErrorIncludesNodeID(t *testing.T) {
	_, err := Ask[int](t.Context(), NewClient(new(fakeCluster), alwaysMember), "b", Status, nil)
	if err == nil || !strings.Contains(err.Error(), "ask b") {
		t.Errorf("error = %v, want it to name node b", err)
	}
}

// If an earlier attempt may have been handled, the error must not claim that the request definitely failed.
func TestRetryReportsUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, test := range []struct {
			callErrs    []error
			wantCode    model.ErrorCode
			wantRetried bool
		}{
			{nil, "", false},
			{[]error{cluster.ErrUnknown, cluster.ErrUnknown}, "", true},
			{[]error{cluster.ErrNotLeader}, model.CodeNoLeader, false},
			{[]error{cluster.ErrClosed}, model.CodeUnavailable, false},
			{[]error{cluster.ErrTooLarge}, model.CodeTooLarge, false},
			{[]error{cluster.ErrUnknown, cluster.ErrNotLeader}, model.CodeTimeout, true},
			{[]error{cluster.ErrUnknown, cluster.ErrClosed}, model.CodeTimeout, true},
		} {
			fake := &fakeCluster{
				callErrs: slices.Clone(test.callErrs),
				handlers: NewHandlers(map[LeaderKind]LeaderHandler{
					CommitCommand: NewLeaderHandler(func(context.Context, int) (int, error) { return 7, nil }),
				}, nil),
			}
			got, retried, err := AskLeaderWithRetry[int](t.Context(), NewClient(fake, alwaysMember), CommitCommand, 1)
			ok := err == nil && got == 7
			if test.wantCode != "" {
				ok = model.CodeOf(err) == test.wantCode
			}
			if !ok || retried != test.wantRetried {
				t.Errorf("after errors %v: unexpected result %d, retried %t, error %v",
					test.callErrs, got, retried, err)
			}
		}
	})
}

func TestNonMemberDoesNotWaitForLeader(t *testing.T) {
	fake := &fakeCluster{}
	c := NewClient(fake, func() error { return errors.New("it waits to be admitted") })
	_, _, err := AskLeaderWithRetry[int](t.Context(), c, CommitCommand, 1)
	for name, err := range map[string]error{"change": err, "barrier": c.Barrier(t.Context())} {
		if model.CodeOf(err) != model.CodeUnavailable || err.Error() != "it waits to be admitted" ||
			fake.handled > 0 {
			t.Errorf("%s: error = %v, want CodeUnavailable without calling the leader", name, err)
		}
	}
	if err := NewClient(fake, alwaysMember).Barrier(t.Context()); model.CodeOf(err) != model.CodeNoLeader {
		t.Errorf("Barrier without a leader = %v, want CodeNoLeader", err)
	}
}

func TestOtherNodesStartWithLeader(t *testing.T) {
	fake := &fakeCluster{members: []cluster.Member{{ID: "a", Self: true}, {ID: "b"}, {ID: "c", Leader: true}}}
	if got := NewClient(fake, alwaysMember).OtherNodeIDs(); !slices.Equal(got, []string{"c", "b"}) {
		t.Errorf("OtherNodeIDs = %v, want [c b]", got)
	}
}
