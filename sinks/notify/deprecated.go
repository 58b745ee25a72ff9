package notify

// Every is the former name of [MinInterval].
//
// Deprecated: Use [MinInterval].
const Every = MinInterval

// Refusal is the former name of [RejectionError].
//
// Deprecated: Use [RejectionError].
type Refusal = RejectionError

// Runs is the former name of [RunHistory].
//
// Deprecated: Use [RunHistory].
type Runs = RunHistory

// Test is the former name of [Composer.TestMessage].
//
// Deprecated: Use [Composer.TestMessage].
func (c *Composer) Test(node, channel string) *Message {
	return c.TestMessage(node, channel)
}
