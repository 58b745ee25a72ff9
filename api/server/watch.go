package server

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/sys/sleep"
	"github.com/syscollective/saltpeter/internal/text/plain"
)

// This file implements long polling: with the "wait" parameter, a read blocks until there is something new for the
// client. The client says what it already has in one or both of these ways:
//   - The If-None-Match header holds the ETag of its copy. The read waits until the response has another ETag.
//   - The "index" parameter holds a Raft index. The read waits until the replicated state is newer than that.
//
// If the wait times out, the client gets the current response, or status 304 if the ETag still matches.

// minRebuildInterval is the minimum time between two rebuilds of a long poll's response.
const minRebuildInterval = 50 * time.Millisecond

// maxLongPollWait is the longest time that a request may wait for a change.
const maxLongPollWait = time.Minute

// longPollParams lists the query parameters of routes that support long polling.
var longPollParams = []string{"wait", "index"}

// respondWithLongPoll builds a response from the replicated state and sends it. If the request has a "wait" parameter,
// it first waits until the response differs from what the client already has.
//
// The build function may run many times, so validate the request before calling this method.
func (c *apiCall) respondWithLongPoll(build func(summary.View) (any, error)) error {
	wait := c.waitParam()
	const anyIndex = -1 // lower than every Raft index
	afterIndex := c.intParam("index", anyIndex, 0, maxIntParam)
	view, err := c.readStateForRequest() // also fails if one of the parameters above is invalid
	if err != nil {
		return err
	}

	clientTags := etagList(c.r.Header.Values("If-None-Match"))
	body, tag, err := c.buildWithETag(view, build)
	if err != nil {
		return err
	}

	// Wait only if the client already has this response.
	isNew := !clientTags.matches(tag) && int64(view.Index()) > afterIndex
	if !isNew && wait > 0 {
		release, err := c.beginStream() // counts toward the limit on streams, and lifts the connection's deadlines
		if err != nil {
			return err
		}
		defer release()
		if body, tag, err = c.longPoll(build, clientTags, afterIndex, wait); err != nil {
			return err
		}
		c.resetWriteDeadline()
	}

	c.w.Header().Set("Etag", tag)
	if clientTags.matches(tag) {
		c.w.WriteHeader(http.StatusNotModified)
		return nil
	}
	c.sendJSON(http.StatusOK, body)
	return nil
}

// longPoll waits until there is a response that the client hasn't seen, or until maxDuration has passed. It calls the
// build function for a fresh response whenever the replicated state changes. It returns the last response and its ETag.
func (c *apiCall) longPoll(
	build func(summary.View) (any, error), clientTags etagList, afterIndex int64, maxDuration time.Duration,
) (body []byte, tag string, err error) {
	timeout := time.NewTimer(maxDuration)
	defer timeout.Stop()
	for {
		// Get the channel before reading, so that no change is missed.
		changed := c.node.Changed()
		view, err := c.readLocalState()
		if err != nil {
			return nil, "", err
		}
		if err := c.recheckToken(view); err != nil {
			return nil, "", err
		}
		if body, tag, err = c.buildWithETag(view, build); err != nil {
			return nil, "", err
		}

		isNew := !clientTags.matches(tag) && int64(view.Index()) > afterIndex
		if isNew || !c.waitForChange(changed, timeout.C) {
			return body, tag, nil
		}
	}
}

// waitForChange waits for the state to change, and reports whether the long poll should continue. After a change, it
// sleeps for minRebuildInterval, so that a burst of changes rebuilds the response only once.
func (c *apiCall) waitForChange(changed <-chan struct{}, timeout <-chan time.Time) bool {
	select {
	case <-changed:
	case <-timeout:
		return false
	case <-c.ctx().Done():
		return false
	case <-c.shutdownChan():
		return false
	}

	return sleep.For(c.ctx(), minRebuildInterval)
}

// waitParam parses the "wait" query parameter, which is a number of seconds or a duration such as 30s, up to
// maxLongPollWait.
func (c *apiCall) waitParam() time.Duration {
	text, present := c.params["wait"]
	if !present {
		return 0
	}
	if n, err := strconv.ParseUint(text, 10, 16); err == nil {
		text = strconv.FormatUint(n, 10) + "s" // a bare number means seconds
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 || d > maxLongPollWait {
		want := fmt.Sprintf("a time of 0 to %d seconds, like 30s", int(maxLongPollWait/time.Second))
		c.recordParamError(invalidParamError("wait", text, want))
	}
	return d
}

// etagEncoder is a response that computes its own ETag. List responses implement it to leave the Raft index out of the
// ETag, because that index also grows with unrelated changes.
type etagEncoder interface {
	encodeWithETag() (body []byte, tag string, err error)
}

// buildWithETag calls build, and returns its result as JSON, together with the ETag.
func (c *apiCall) buildWithETag(
	view summary.View, build func(summary.View) (any, error),
) (body []byte, tag string, err error) {
	err = c.computeInTurn(func() error {
		response, err := build(view)
		if err != nil {
			return err
		}
		if encoder, ok := response.(etagEncoder); ok {
			body, tag, err = encoder.encodeWithETag()
			return err
		}
		body, err = plain.JSONLine(response)
		tag = computeETag(body)
		return err
	})
	return body, tag, err
}

// etagList holds the lines of an If-None-Match header.
type etagList []string

// matches reports whether tag is in the list. It ignores the W/ prefix, which a proxy adds when it compresses a
// response (weak comparison, RFC 9110, section 13.1.2).
func (l etagList) matches(tag string) bool {
	for part := range strings.SplitSeq(strings.Join(l, ","), ",") {
		part = strings.TrimSpace(part)
		if part == "*" || strings.TrimPrefix(part, "W/") == tag {
			return true
		}
	}
	return false
}
