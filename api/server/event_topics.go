package server

import (
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// topicFilter selects the events of a stream. Each entry is a topic, such as "runs", "job:NAME" or "run:ID". An empty
// filter matches all events.
type topicFilter []string

const topicHint = "a list of runs, machines, skips, maintenance, alerts, cluster, job:NAME, run:ID " +
	"(a comma in a name is written %2C)"

// topicUnescaper decodes one topic of the "topics" parameter. Commas separate the topics, so a comma inside a name is
// written %2C, and a percent sign %25.
var topicUnescaper = strings.NewReplacer("%2C", ",", "%2c", ",", "%25", "%")

// parseEventTopicFilter parses the "topics" query parameter, such as "alerts,job:backup".
func (c *apiCall) parseEventTopicFilter() topicFilter {
	text, present := c.params["topics"]
	if !present {
		return nil
	}

	plainTopics := []string{"runs", "machines", "skips", "maintenance", "alerts", "cluster"}
	var out topicFilter
	for topic := range strings.SplitSeq(text, ",") {
		kind, name, hasName := strings.Cut(topic, ":")
		isNamedTopic := hasName && name != "" && (kind == "job" || kind == "run")
		if !isNamedTopic && !slices.Contains(plainTopics, topic) {
			c.recordParamError(invalidParamError("topics", topic, topicHint))
		}
		out = append(out, topicUnescaper.Replace(topic))
	}
	return out
}

func (f topicFilter) matches(e *model.Event) bool {
	if len(f) == 0 {
		return true
	}
	return slices.ContainsFunc(f, func(topic string) bool {
		kind, name, hasName := strings.Cut(topic, ":")
		switch {
		case !hasName:
			return topic == eventTopic(e.Type)
		case kind == "job":
			return e.Job == name
		default: // kind is "run"
			return e.Run == name
		}
	})
}

func eventTopic(t model.EventType) string {
	switch t {
	case model.EventRunClaimed, model.EventRunFinished, model.EventRunKilled, model.EventNoTargets,
		model.EventLauncherError, model.EventKnownFailureSet, model.EventKnownFailureCleared,
		model.EventRetryDropped, model.EventStartPlanned, model.EventStartDropped,
		model.EventJobSucceeded, model.EventMachineKilled:
		return "runs"
	case model.EventMachineStarted, model.EventMachineResult, model.EventMachineMaintenance,
		model.EventSoftTimeout:
		return "machines"
	case model.EventOverlap, model.EventSkipped:
		return "skips"
	case model.EventWindowSet, model.EventWindowLifted:
		return "maintenance"
	case model.EventAlertRaised, model.EventAlertEnded, model.EventOutput:
		return "alerts"
	default:
		return "cluster"
	}
}
