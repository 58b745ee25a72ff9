package delivery

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/peer"
	"github.com/syscollective/saltpeter/cluster"
)

// testMessageTimeout is how long a node has to send a test message to a notification channel. It is shorter than the
// time that API clients wait for the result.
const testMessageTimeout = 20 * time.Second

// TestChannelOnAllNodes asks every member to send a test message to a notification channel. It returns the results
// sorted by node name.
func TestChannelOnAllNodes(
	ctx context.Context, peers *peer.Client, nameOf func(id string) string, channel string,
) []api.ChannelTest {
	testOnMember := func(ctx context.Context, m cluster.Member) (result api.ChannelTest, keep bool) {
		return api.ChannelTest{Node: nameOf(m.ID), Problem: requestTestMessage(ctx, peers, m, channel)}, true
	}
	results := peer.AskAllWithin(ctx, testMessageTimeout, peers.Members(), testOnMember)
	return slices.SortedFunc(maps.Values(results), func(a, b api.ChannelTest) int {
		return strings.Compare(a.Node, b.Node)
	})
}

// requestTestMessage asks one member to send a test message. It returns a description of the failure, or "" on success.
func requestTestMessage(ctx context.Context, peers *peer.Client, m cluster.Member, channel string) string {
	payload, err := cbor.Marshal(channel)
	if err != nil {
		return err.Error()
	}
	response, err := peers.AskBytes(ctx, m.ID, peer.TestChannel, payload)
	if ctx.Err() != nil {
		return fmt.Sprintf("no answer within %s", testMessageTimeout)
	}
	if err != nil {
		return err.Error()
	}
	var problem string
	if err := cbor.Unmarshal(response, &problem); err != nil {
		return err.Error()
	}
	return problem
}

// HandleChannelTest handles a peer.TestChannel request by sending a test message from this node. The response describes
// the failure, or is an empty string on success.
func (w *EventForwarder) HandleChannelTest(ctx context.Context, payload []byte) ([]byte, error) {
	var name string
	if err := cbor.Unmarshal(payload, &name); err != nil {
		return nil, fmt.Errorf("decode request: %w", err)
	}
	problem := ""
	if err := w.sendTestMessage(ctx, name); err != nil {
		problem = err.Error()
	}
	return cbor.Marshal(problem)
}

func (w *EventForwarder) sendTestMessage(ctx context.Context, name string) error {
	settings := w.State.View().Settings()
	for i := range settings.Channels {
		if settings.Channels[i].Name != name {
			continue
		}
		sender, err := w.newSender(&settings.Channels[i])
		if err != nil {
			return err
		}
		return sender.Send(ctx, w.newMessageComposer().TestMessage(w.NodeName, name))
	}
	return fmt.Errorf("there is no channel %s", name)
}
