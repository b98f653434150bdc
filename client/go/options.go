package dtkv

import (
	"time"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

type (
	// PutOption is [CreateParents], [IfIndex] or [TTL].
	PutOption interface{ put(*pb.PutRequest) }
	// BatchPutOption is [CreateParents].
	BatchPutOption interface{ batchPut(*pb.BatchPutRequest) }
	// MkdirOption is [CreateParents] or [TTL].
	MkdirOption interface{ mkdir(*pb.MkdirRequest) }
	// RemoveOption is [Recursive], [Unrecoverable] or [IfIndex].
	RemoveOption interface{ remove(*pb.RemoveRequest) }
	// ListOption is [Recursive], [KeysOnly], [PageSize] or [Continuation].
	ListOption interface{ list(*pb.ListRequest) }
)

const (
	// CreateParents creates missing parent directories in the same step.
	CreateParents createParents = true
	// Recursive lists or removes everything below a directory.
	Recursive recursive = true
	// Unrecoverable lets a [Recursive] remove take keys that the history cannot hold, so that no rollback brings them back.
	Unrecoverable unrecoverable = true
	// KeysOnly lists without values.
	KeysOnly keysOnly = true
)

type (
	// IfIndex fails with [ErrMismatch] unless the node has this update index. 0 means that it must not exist.
	IfIndex uint64
	// TTL makes the node temporary. Only this client can write it again. [Store.Register] also renews it.
	TTL time.Duration
	// PageSize limits the nodes of a page. By default, a page has as many as fit into 1 MiB.
	PageSize uint32
	// Continuation resumes a listing after a [Page].
	Continuation []byte

	createParents bool
	recursive     bool
	unrecoverable bool
	keysOnly      bool
)

func (o createParents) put(r *pb.PutRequest)           { r.CreateParents = bool(o) }
func (o createParents) batchPut(r *pb.BatchPutRequest) { r.CreateParents = bool(o) }
func (o createParents) mkdir(r *pb.MkdirRequest)       { r.CreateParents = bool(o) }
func (o recursive) remove(r *pb.RemoveRequest)         { r.Recursive = bool(o) }
func (o recursive) list(r *pb.ListRequest)             { r.Recursive = bool(o) }
func (o unrecoverable) remove(r *pb.RemoveRequest)     { r.Unrecoverable = bool(o) }
func (o keysOnly) list(r *pb.ListRequest)              { r.KeysOnly = bool(o) }
func (o IfIndex) put(r *pb.PutRequest)                 { r.ExpectIndex = new(uint64(o)) }
func (o IfIndex) remove(r *pb.RemoveRequest)           { r.ExpectIndex = new(uint64(o)) }
func (o TTL) put(r *pb.PutRequest)                     { r.TtlMs = new(millis(time.Duration(o))) }
func (o TTL) mkdir(r *pb.MkdirRequest)                 { r.TtlMs = new(millis(time.Duration(o))) }
func (o PageSize) list(r *pb.ListRequest)              { r.Limit = uint32(o) }
func (o Continuation) list(r *pb.ListRequest)          { r.Continuation = o }

func with[R, O any](request R, options []O, apply func(O, R)) R {
	for _, option := range options {
		apply(option, request)
	}
	return request
}

func millis(d time.Duration) uint64 { return uint64(max(d.Milliseconds(), 0)) }
