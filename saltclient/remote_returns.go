package saltclient

import (
	"context"
	"slices"

	"github.com/syscollective/saltpeter/internal/model"
)

// The results of a Salt job can be too large for one message between nodes, so they are sent in pages. Results are
// sorted by minion, and a page may end in the middle of a minion's output. The request for the next page names the
// remaining minions, and says how many bytes of the first one's output have already arrived.

const (
	// returnsPageBytes is how many bytes of minion results go into one response between nodes. It is half of the size
	// limit for a message on the cluster connection.
	returnsPageBytes = 512 << 10
	// returnOverheadBytes is the maximum size of an encoded minion result, not counting its strings.
	returnOverheadBytes = 128
)

// Returns implements Master. It fetches the minions' results from the other node, in several pages if they are large.
func (r *RemoteMaster) Returns(
	ctx context.Context, id model.LaunchID, minions []string, outputLimit int,
) ([]Return, error) {
	var returns []Return
	req := &remoteRequest{Kind: kindReturns, ID: id, Minions: sortUnique(slices.Clone(minions)), Output: outputLimit}
	for {
		resp, err := r.roundTrip(ctx, req)
		if err != nil {
			if len(returns) > 0 {
				returns = returns[:len(returns)-1] // the last result may be incomplete
			}
			return returns, err
		}
		returns = appendReturnsPage(returns, resp.Returns)
		if !resp.More || len(returns) == 0 {
			return returns, nil
		}

		// Request the next page, starting with the rest of the last result.
		last := &returns[len(returns)-1]
		lastIndex, _ := slices.BinarySearch(req.Minions, last.Minion)
		req.Minions = req.Minions[lastIndex:]
		req.Offset = last.outputSize()
	}
}

// appendReturnsPage appends a page of results from another node to the results of the earlier pages. It joins the two
// parts of a result that spans a page boundary.
func appendReturnsPage(earlier, page []Return) []Return {
	if len(earlier) == 0 {
		return append(earlier, page...)
	}
	// The last earlier result may be incomplete, so the page should begin with the rest of it. If the page begins with
	// another minion, the other node no longer has that result, so drop it.
	last := len(earlier) - 1
	complete, incomplete := earlier[:last], earlier[last]
	if len(page) > 0 && page[0].Minion == incomplete.Minion {
		page[0] = incomplete.appendOutput(&page[0])
	}
	return append(complete, page...)
}

// pageOfReturns returns as many minion results as fit into one response, and reports whether more remain. One result
// may be split across several responses. To continue such a result, set offset to the number of output bytes that were
// already sent.
func pageOfReturns(returns []Return, offset int) (page []Return, more bool) {
	remaining := returnsPageBytes
	for i := range returns {
		part := returns[i].sliceOutput(offset, remaining)
		page = append(page, part)
		remaining -= part.totalSize() + returnOverheadBytes
		if remaining <= 0 {
			hasMoreResults := i+1 < len(returns)
			hasMoreOutput := offset+part.outputSize() < returns[i].outputSize()
			return page, hasMoreResults || hasMoreOutput
		}
		offset = 0 // the offset applies only to the first result
	}
	return page, false
}

// outputFields returns pointers to the three strings that hold output. One of them is SaltError, the error message from
// Salt when a function can't run at all.
//
// The order must not change, because nodes rely on it when they transfer output in pages.
func (r *Return) outputFields() []*string { return []*string{&r.Stdout, &r.Stderr, &r.SaltError} }

// outputSize returns the total length of r's output strings, in bytes.
func (r *Return) outputSize() (n int) {
	for _, field := range r.outputFields() {
		n += len(*field)
	}
	return n
}

// sliceOutput returns a copy of r that keeps at most maxBytes of the output, starting at the given offset. It treats
// r.Stdout, r.Stderr and r.Refused as one concatenated string.
func (r Return) sliceOutput(offset, maxBytes int) Return {
	for _, field := range r.outputFields() {
		// field points into r, which is a copy of the caller's value.
		skip := min(offset, len(*field))
		size := min(maxBytes, len(*field)-skip)
		*field = (*field)[skip : skip+size]
		offset -= skip
		maxBytes -= size
	}
	return r
}

// appendOutput returns a copy of r, extended with the output in the next part of the same minion's result.
func (r Return) appendOutput(next *Return) Return {
	for i, field := range r.outputFields() {
		*field += *next.outputFields()[i]
	}
	return r
}
