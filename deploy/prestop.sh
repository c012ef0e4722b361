#!/bin/sh
# The preStop hook of a pod. Kubernetes begins a rollout without looking at the other pods, so the pod itself waits
# while a shard's majority depends on it: until the missing voter is back or replaced, or the grace period ends.

logged=
# Only exit code 5 means "no". A node that does not answer is part of no majority.
while answer=$(cairn-admin ok-to-stop 2>&1); [ $? = 5 ]; do
    [ "$answer" = "$logged" ] || echo "The pod waits before it stops. $answer" > /proc/1/fd/1
    logged=$answer
    sleep 2
done

# Let the Services stop sending new clients before the node hands its shards over.
sleep 5
