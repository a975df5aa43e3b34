// Package transport connects the nodes of a cluster. It uses one TCP port with mutual TLS 1.3, and four channels
// selected by ALPN: Raft streams, calls, gossip, and the calls to nodes that were left behind.
//
// It guarantees:
//   - Peers are authenticated. Each side presents a certificate from the cluster's CA that names a node, and a dialed
//     peer's certificate must name the node that was dialed. Before a stream is used, both sides exchange a [Hello],
//     which [Config.Check] must accept on each side.
//   - Callers refer to nodes by name. The address is resolved on every dial. While DNS is down, a peer is dialed at
//     the IP address at which it last passed the certificate check.
//   - A definite failure is distinguished from an unknown outcome. If a call gets no response, its [CallError] says
//     whether the request may have reached the peer.
//   - Frames, calls in flight, queued bytes, handshakes and waiting times are all limited.
//
// It does not guarantee that a message is delivered, that calls are ordered, or that gossip is true. Gossip only
// suggests where a node may be, and the certificate proves whether it is there. The package does not wipe memory, so a
// payload stays for a while in the package's buffers and in those of crypto/tls. A [Hello] describes the peer as it was
// when the connection was made. After a membership change, [Transport.Recheck] runs Check again on all open
// connections.
//
// [Transport.Renew] replaces this node's certificate and trusted CAs at run time. If peers recognize the node by its
// certificate's public key, they must be told of a new key before it is used. [Transport.Try] asks a peer whether it
// accepts a certificate, and [Transport.Untrusted] reports which peers would be cut off by a different set of CAs.
//
// The most important invariant: TLS, the name in the certificate and the hello are all checked before any byte of a
// channel reaches Raft, a handler or gossip. Only (*Transport).accept and (*Transport).dial create streams.
package transport
