package sinks

// Place is the former name of [Destination].
//
// Deprecated: Use [Destination].
type Place = Destination

// Teller is the former name of [StatusReporter].
//
// Deprecated: Use [StatusReporter].
type Teller = StatusReporter

// Keeper is the former name of [BackgroundWorker].
//
// Deprecated: Use [BackgroundWorker].
type Keeper = BackgroundWorker
