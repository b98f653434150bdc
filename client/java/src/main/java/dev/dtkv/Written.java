package dev.dtkv;

/** The result of a put: the node's new update index, and whether the node is new. */
public record Written(long index, boolean created) {}
