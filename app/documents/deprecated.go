package documents

import (
	"context"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/app/peer"
)

// TestEverywhere is the former name of [TestChannelOnAllNodes].
//
// Deprecated: Use [TestChannelOnAllNodes].
func TestEverywhere(
	ctx context.Context, peers *peer.Client, nameOf func(id string) string, channel string,
) []api.ChannelTest {
	return TestChannelOnAllNodes(ctx, peers, nameOf, channel)
}

// AnswerTest is the former name of [EventForwarder.HandleChannelTest].
//
// Deprecated: Use [EventForwarder.HandleChannelTest].
func (w *EventForwarder) AnswerTest(ctx context.Context, payload []byte) ([]byte, error) {
	return w.HandleChannelTest(ctx, payload)
}

// Writers is the former name of [EventForwarder].
//
// Deprecated: Use [EventForwarder].
type Writers = EventForwarder
