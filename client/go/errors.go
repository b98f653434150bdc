package dtkv

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

// The error of a call matches exactly one of these two with [errors.Is].
var (
	ErrDidNotHappen   = errors.New("did not happen")
	ErrOutcomeUnknown = errors.New("outcome unknown: the write can still arrive, so write again only under a condition")
)

var (
	// ErrLost means that a lock, a leadership or a registration has expired, or may expire at any moment.
	ErrLost = errors.New("lost")
	// ErrClosed means that the program has closed the client, or what it got from the client.
	ErrClosed = errors.New("closed by this program")
)

// Code is the name of a Code or a Failure.Reason in kv.proto. Each of them is a target for [errors.Is].
type Code string

// The codes that programs most often handle.
const (
	ErrNotFound         Code = "NOT_FOUND"
	ErrMismatch         Code = "CAS_MISMATCH"
	ErrFenced           Code = "FENCED"
	ErrLocked           Code = "LOCK_BY_OTHER"
	ErrNotOwner         Code = "NOT_OWNER"
	ErrNoParent         Code = "PARENT_DIR_NOT_EXISTS"
	ErrNotDir           Code = "PARENT_NOT_DIR"
	ErrHasChildren      Code = "HAS_CHILDREN"
	ErrUnrecoverable    Code = "UNRECOVERABLE"
	ErrCrossPartition   Code = "CROSS_PARTITION"
	ErrKeyspaceNotFound Code = "KEYSPACE_NOT_FOUND"
	ErrQuotaExceeded    Code = "QUOTA_EXCEEDED"
	ErrForbidden        Code = "FORBIDDEN"
	ErrUnauthenticated  Code = "UNAUTHENTICATED"
	ErrInvalidArgument  Code = "INVALID_ARGUMENT"
	ErrNoHistory        Code = "NO_HISTORY"
)

// These codes end a call, but may concern only one node, for example its disk.
const (
	errInternal      Code = "INTERNAL"
	errGroupNotFound Code = "GROUP_NOT_FOUND"
)

const errOverloaded Code = "OVERLOADED"

func (c Code) Error() string { return string(c) }

// Error is the error of a call, after all its retries.
type Error struct {
	Op      string // Like "put".
	Key     string // Empty if the call has no single key.
	Code    Code   // Empty if no node has answered.
	Message string
	Unknown bool // The write may have happened, or may still happen. Never set for a read.

	cause      error
	transient  bool
	retryAfter time.Duration
	nodeIsFull bool // The node is at its limit of connections, so another one may serve the call at once.
}

// connectionLimit is part of the message of a node that is at its connection limit, in every release.
const connectionLimit = "client connections, which is its limit"

func (e *Error) Error() string {
	text := "dtkv: " + e.Op
	if e.Key != "" {
		text += fmt.Sprintf(" %.200q", e.Key)
	}
	for _, part := range []string{string(e.Code), e.Message} {
		if part != "" {
			text += ": " + part
		}
	}
	return fmt.Sprintf("%s (%v)", text, e.outcome())
}

// Is matches the code and the outcome.
func (e *Error) Is(target error) bool { return target == e.Code || target == e.outcome() }

// Unwrap returns the local cause, if there is one: for example the error of the context, or [ErrClosed].
func (e *Error) Unwrap() error { return e.cause }

func (e *Error) outcome() error {
	if e.Unknown {
		return ErrOutcomeUnknown
	}
	return ErrDidNotHappen
}

func isTransient(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.transient
}

// op names a call in its errors.
type op struct{ name, key string }

func (o op) error(code Code, message string) *Error {
	return &Error{Op: o.name, Key: o.key, Code: code, Message: message}
}

func (o op) wrap(cause error) *Error {
	return &Error{Op: o.name, Key: o.key, Message: cause.Error(), cause: cause}
}

// check returns nil if the code means success.
func (o op) check(code pb.Code) error {
	if code == pb.Code_SUCCESS || code == pb.Code_SUCCESS_OVERWRITE || code == pb.Code_LOCK_BY_SELF {
		return nil
	}
	return o.error(Code(code.String()), advice[code])
}

// failure converts the gRPC error of one attempt. isServed says that the nodes are known to have its method.
func (o op) failure(err error, address string, sent, isServed bool) *Error {
	s := status.Convert(err)
	for _, detail := range s.Details() {
		if f, ok := detail.(*pb.Failure); ok {
			e := o.error(Code(f.Reason.String()), f.Message)
			e.Unknown, e.retryAfter = f.OutcomeUnknown, time.Duration(f.RetryAfterMs)*time.Millisecond
			if f.Reason == pb.Failure_OVERLOADED && strings.Contains(f.Message, connectionLimit) {
				e.nodeIsFull, e.retryAfter = true, 0
			}
			switch f.Reason {
			case pb.Failure_NOT_LEADER, pb.Failure_GROUP_NOT_READY, pb.Failure_OVERLOADED, pb.Failure_STOPPING,
				pb.Failure_TIMEOUT, pb.Failure_UNAUTHENTICATED, pb.Failure_CLUSTER_MISMATCH:
				e.transient = true
			}
			return e
		}
	}
	e := o.error("", fmt.Sprintf("no answer from %s: %s", address, s.Message()))
	if s.Code() == codes.Unimplemented {
		// An older node may lack the method. But gRPC reports the 404 of a proxy that is starting in the same way.
		e.transient = isServed
		return e
	}
	e.Unknown, e.transient = sent, s.Code() != codes.ResourceExhausted
	return e
}

var advice = map[pb.Code]string{
	pb.Code_INVALID_KEY:           "a key is names joined by single dots, without blanks or control characters; see Escape",
	pb.Code_KEY_TOO_LONG:          "the limit is 8,192 bytes, and 8,159 for a lock",
	pb.Code_INVALID_VALUE:         "the value is missing or empty; Store.WithEmptyValues allows an empty one",
	pb.Code_VALUE_TOO_LONG:        "the limit is 1 MiB, and 4 MiB for the gets of a transaction",
	pb.Code_INVALID_TTL:           "a TTL is 1 ms to 36,500 days",
	pb.Code_PARENT_DIR_NOT_EXISTS: "create the parent directory, or pass CreateParents",
	pb.Code_PARENT_NOT_DIR:        "there is a value where a directory is needed",
	pb.Code_HAS_CHILDREN:          "empty the directory first, or pass Recursive",
	pb.Code_UNRECOVERABLE:         "the history cannot hold these keys; if that is meant, pass Unrecoverable",
	pb.Code_CAS_MISMATCH:          "the node is not as expected; read it again",
	pb.Code_NOT_OWNER:             "another owner has this temporary node; wait until it expires, or use another key",
	pb.Code_FENCED:                "the lock is no longer held with this token; acquire it again before writing",
	pb.Code_ABOVE_PARTITION:       "the key has fewer segments than a partition; use a longer one",
	pb.Code_SESSION_EXPIRED:       "the store no longer remembers this write",
}
