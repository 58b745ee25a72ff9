package search

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/text/plain"
)

// bulkItemResult is the server's response to one document of a bulk request.
type bulkItemResult struct {
	Status int
	Error  *struct{ Type, Reason string }
}

// bulkItemOutcome classifies the server's response to one document.
type bulkItemOutcome int

const (
	// outcomeStored means that the server has the document.
	outcomeStored bulkItemOutcome = iota
	// outcomeRejected means that the server will never accept the document.
	outcomeRejected
	// outcomeFailed means that the cause may be the document, as when an ingest pipeline fails on it, or its index, as
	// when that is closed.
	outcomeFailed
	// outcomeIndexBlocked means that the document's index is read-only or can't be created. An administrator must fix
	// that.
	outcomeIndexBlocked
	// outcomeRetry means that the server is busy, and the document should be sent again.
	outcomeRetry
)

func (r *bulkItemResult) outcome() bulkItemOutcome {
	isClientError := r.Status/100 == 4 && r.Status != http.StatusTooManyRequests
	switch {
	case r.Status == http.StatusConflict || r.Status/100 == 2:
		// A conflict means that an earlier delivery has already stored the document.
		return outcomeStored
	case r.isDocumentError():
		return outcomeRejected
	case r.Error != nil && (r.Status == http.StatusBadRequest || r.Status == http.StatusInternalServerError):
		return outcomeFailed
	case r.Error != nil && (r.Error.Type == "cluster_block_exception" || isClientError):
		return outcomeIndexBlocked
	}
	return outcomeRetry
}

// documentErrorTypes lists the types of errors that the document itself causes. Sending the same document again can't
// help. Other errors are problems of the server, such as a closed index or too many shards.
var documentErrorTypes = []string{
	"mapper_parsing_exception", "document_parsing_exception", "strict_dynamic_mapping_exception",
}

// documentErrorPrefixes lists the beginnings of error messages that mean a document is invalid. These errors can't be
// recognized by their type, illegal_argument_exception. Servers also use that type for setup problems, such as a
// missing pipeline or an alias without a write index.
var documentErrorPrefixes = []string{"Document contains at least one immense term", "Limit of total fields"}

func (r *bulkItemResult) isDocumentError() bool {
	if r.Status != http.StatusBadRequest || r.Error == nil {
		return false
	}
	startsReason := func(prefix string) bool { return strings.HasPrefix(r.Error.Reason, prefix) }
	return slices.Contains(documentErrorTypes, r.Error.Type) || slices.ContainsFunc(documentErrorPrefixes, startsReason)
}

func (r *bulkItemResult) reason() string {
	if r.Error == nil {
		return fmt.Sprintf("the server returned HTTP %d", r.Status)
	}
	return plain.SingleLine(r.Error.Type+": "+r.Error.Reason, maxReasonBytes)
}
