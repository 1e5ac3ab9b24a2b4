//! Registry of the error types that a client can receive.
//!
//! Every [`ApiError`](super::ApiError) is made from one of these types, so every `type`,
//! status and title in a response is listed here. `error_pages` generates the documentation from
//! this list.

use http::StatusCode;

/// Common prefix of all error types. It is a URN and not a URL, so that a type has the same name on
/// every cluster.
pub const PREFIX: &str = "urn:quorun:error:";
/// Path at which a node serves the documentation of the error types.
pub const PAGES: &str = "/errors";

/// Description of an error type.
#[derive(Debug)]
pub struct ErrorDescription {
    /// Last part of its `type`.
    pub slug: &'static str,
    /// HTTP status of the response.
    pub status: StatusCode,
    /// Value of the `title` member.
    pub title: &'static str,
    /// Meaning of the error.
    pub means: &'static str,
    /// Advice to the client.
    pub remedy: &'static str,
    /// True if the response has a `Retry-After` header.
    pub retry: bool,
    /// Members besides `type`, `title`, `status` and `detail`: the name and the meaning of each.
    pub members: &'static [(&'static str, &'static str)],
    /// JSON objects with `detail` and the additional members of real responses. Together they show
    /// every member.
    pub examples: &'static [&'static str],
}

macro_rules! error_types {
    ($(
        $kind:ident $slug:literal $status:ident $title:literal
        means $means:literal
        remedy $remedy:literal
        $(retry $retry:literal)?
        $(member $member:literal $says:literal)*
        example $($example:literal),+
    )*) => {
        /// Error type.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum ErrorType {
            $(#[doc = $title] $kind,)*
        }

        impl ErrorType {
            /// All error types, in the order of the documentation.
            pub const ALL: &[Self] = &[$(Self::$kind,)*];

            /// Returns the description of the error type.
            #[must_use]
            pub const fn described(self) -> &'static ErrorDescription {
                match self {
                    $(Self::$kind => const {
                        &ErrorDescription {
                            slug: $slug,
                            status: StatusCode::$status,
                            title: $title,
                            means: $means,
                            remedy: $remedy,
                            retry: false $(|| $retry)?,
                            members: &[$(($member, $says),)*],
                            examples: &[$($example),+],
                        }
                    },)*
                }
            }
        }
    };
}

error_types! {
    InvalidRequest "invalid-request" UNPROCESSABLE_ENTITY "The request is not valid"
        means "Something in the body, the query or a header has a wrong type, an unknown name, or a value that is not allowed."
        remedy "Correct the input that `field` names; `detail` explains what is wrong. Retrying the same request will fail again."
        member "field" "the invalid input: the path of a field in the body (`files[0].name`), the name of a parameter or a header, `query` or `body`"
        member "value" "its value, shortened if it is long, or its length if that is wrong. Omitted if it is missing, secret or of another type"
        member "limit" "the limit that the value violates"
        example r#"{"detail": "limits.cpu_ms is 60000; at most 20000 is allowed", "field": "limits.cpu_ms", "limit": 20000, "value": 60000}"#

    InvalidBatch "invalid-batch" UNPROCESSABLE_ENTITY "Some jobs of the batch are not valid"
        means "Jobs of an atomic batch are not valid, so none of its jobs was accepted."
        remedy "Correct the jobs that `errors` names, or send the batch without `atomic`."
        member "field" "`jobs`"
        member "value" "the number of invalid jobs"
        member "errors" "the errors of the first 100 invalid jobs; each `field` begins with `jobs[N]`"
        example r#"{"detail": "1 of 2 jobs are not valid, so none was accepted; errors says what is wrong with each (the first 100)", "errors": [{"detail": "jobs[1]: source (or files) is missing", "field": "jobs[1].source", "status": 422, "title": "The request is not valid", "type": "urn:quorun:error:invalid-request"}], "field": "jobs", "value": 1}"#

    NotJson "not-json" BAD_REQUEST "The body is not JSON"
        means "The body cannot be parsed as JSON in UTF-8, or is nested more than 128 deep."
        remedy "Check the line and column given in `detail`. In a shell, check the quoting."
        member "field" "`body`, or the job of a batch"
        example r#"{"detail": "the body cannot be parsed as JSON in UTF-8: expected value at line 1 column 1", "field": "body"}"#

    NotUtf8 "not-utf8" BAD_REQUEST "The source is not UTF-8"
        means "The body of `/lang` is neither UTF-8 nor UTF-16 with a byte-order mark, or it has a zero byte. Quorun guesses no encoding."
        remedy "Save the program as UTF-8. Send binary data as `files[].content_base64` to `/v1/jobs`."
        member "field" "`source`"
        member "value" "the offset of the first invalid byte, if there is one"
        example r#"{"detail": "the source is not UTF-8: byte 7 is wrong; save it as UTF-8; send binary data as files[].content_base64 to /v1/jobs", "field": "source", "value": 7}"#

    EmptySource "empty-source" BAD_REQUEST "The source code is empty"
        means "The source, or all of the files together, are empty."
        remedy "Send the source code as the body of `/lang`, or as `source` or `files` to `/v1/jobs`. With curl, use `--data-binary @FILE`."
        member "field" "`source`"
        example r#"{"detail": "the source is empty; send the program's text as the body", "field": "source"}"#

    TooLarge "too-large" PAYLOAD_TOO_LARGE "The request is too large"
        means "The request body, source code, stdin, test data or atomic batch exceeds its size limit, or the body has [too many values](api.md#large-requests)."
        remedy "Send less, or ask the operator to raise [the limit](configuration.md)."
        member "field" "`body`, `source`, `stdin`, `tests`, `tests[N].stdin`, `batch` or `values`"
        member "value" "its size in bytes, if the request announced it, or the number of values"
        member "limit" "the maximum size in bytes, or the maximum number of values"
        example r#"{"detail": "source is larger than 65536 bytes, the limit of this cluster (--max-source-kb)", "field": "source", "limit": 65536, "value": 70000}"#

    EncodedBody "encoded-body" UNSUPPORTED_MEDIA_TYPE "The body is compressed"
        means "The body has a `Content-Encoding`."
        remedy "Send it uncompressed."
        member "field" "`Content-Encoding`"
        member "value" "the encoding"
        example r#"{"detail": "the body has a Content-Encoding; send it uncompressed", "field": "Content-Encoding", "value": "gzip"}"#

    FormBody "form-body" UNSUPPORTED_MEDIA_TYPE "The body is a form"
        means "The body is form data, as sent by `curl -F`, `curl --data-urlencode` or an HTML form."
        remedy "Send the source code as the raw body: `curl --data-binary @FILE`, or a job as JSON to `/v1/jobs`."
        member "field" "`Content-Type`"
        example r#"{"detail": "the body is a form, as sent by curl -F; send the source code as the raw body: curl --data-binary @FILE", "field": "content-type"}"#

    SlowBody "slow-body" REQUEST_TIMEOUT "The body did not arrive in time"
        means "The body took longer than 30 s. A file upload may take longer, but must not stall for 30 s."
        remedy "Use a faster connection, or smaller batches."
        member "field" "`body`"
        member "limit" "the timeout in seconds"
        example r#"{"detail": "the body took longer than 30s", "field": "body", "limit": 30}"#

    IncompleteBody "incomplete-body" BAD_REQUEST "The body is incomplete"
        means "The connection broke, or the chunked encoding is invalid. Nothing was done."
        remedy "Send it again."
        member "field" "`body`"
        example r#"{"detail": "the body is incomplete: Invalid chunk size line", "field": "body"}"#

    MalformedRequest "malformed-request" BAD_REQUEST "Malformed HTTP request"
        means "The request is not HTTP, or is ambiguous, such as with two lengths. The node closes the connection."
        remedy "Check the request line, the header names, `Content-Length` and `Transfer-Encoding`."
        example r#"{"detail": "the request is not valid HTTP/1.1; the connection is closed"}"#

    HeadTooLarge "head-too-large" REQUEST_HEADER_FIELDS_TOO_LARGE "The request headers are too large"
        means "The request line and the headers together are larger than 64 KiB, or there are more than 100 headers."
        remedy "Send fewer headers; programs and their input go into the body."
        example r#"{"detail": "the request headers exceed 64 KiB or 100 fields"}"#

    AddressTooLong "address-too-long" URI_TOO_LONG "The path and the query are too long"
        means "The path and the query together are longer than 65534 bytes."
        remedy "Send long input as `stdin` of a job to `/v1/jobs`."
        example r#"{"detail": "the path and the query together are longer than 65534 bytes"}"#

    UnknownPath "unknown-path" NOT_FOUND "Unknown path"
        means "No endpoint has this path."
        remedy "Check the path against the [API reference](api.md)."
        example r#"{"detail": "unknown path /v2/jobs; to run a program, POST it to /lang/{language} or /v1/jobs"}"#

    WrongMethod "wrong-method" METHOD_NOT_ALLOWED "Method not allowed"
        means "The endpoint does not support this HTTP method."
        remedy "Use one of the methods in the `Allow` header."
        example r#"{"detail": "/v1/queue does not support POST; the Allow header lists the supported methods"}"#

    MalformedPath "malformed-path" BAD_REQUEST "The path is malformed"
        means "A part of the path is not UTF-8 once it is decoded."
        remedy "Percent-encode its UTF-8 bytes."
        member "field" "`path`"
        example r#"{"detail": "a part of the path cannot be read: Invalid UTF-8 in `id`", "field": "path"}"#

    UnknownLanguage "unknown-language" NOT_FOUND "Unknown language"
        means "No language has this name or alias."
        remedy "Use one of `languages`, or ask an admin to [add the language](custom-languages.md)."
        member "field" "`language` or `checker.language`"
        member "value" "the name"
        member "languages" "the available languages"
        example r#"{"detail": "unknown language \"cobol\"; available languages: bash, c, cpp, python", "field": "language", "languages": ["bash", "c", "cpp", "python"], "value": "cobol"}"#

    LanguageDisabled "language-disabled" UNPROCESSABLE_ENTITY "The language is disabled"
        means "An admin has disabled the language. Jobs that were accepted before still run."
        remedy "Use another language, or ask an admin to enable it."
        member "field" "`language`"
        member "language" "its name"
        example r#"{"detail": "the language lua is disabled; ask an admin to enable it", "field": "language", "language": "lua"}"#

    LanguageNotReady "language-not-ready" SERVICE_UNAVAILABLE "No node can run the language yet"
        means "No live node has the language yet. Usually the nodes are still looking for its image. Jobs are accepted once the image is being downloaded or built."
        remedy "Retry. `GET /v1/languages/{name}` shows its state on each node."
        retry true
        member "field" "`language`"
        member "language" "its name"
        example r#"{"detail": "no live node can run the current definition of the language lua; /v1/languages/lua shows its status on each node", "field": "language", "language": "lua"}"#

    LanguageUnavailable "language-unavailable" UNPROCESSABLE_ENTITY "No node has the language"
        means "Every live node lacks the language. Usually its image is missing and cannot be pulled."
        remedy "Use another language, or ask the operator. The nodes check again periodically; `GET /v1/languages/{name}` shows their state."
        member "field" "`language`"
        member "language" "its name"
        member "nodes" "each node with its `reason`"
        example r#"{"detail": "no node has the language lua: node 1: there is no image lua:5.4 on the engine", "field": "language", "language": "lua", "nodes": [{"node": 1, "reason": "there is no image lua:5.4 on the engine"}]}"#

    LanguageChanged "language-changed" PRECONDITION_FAILED "Language version mismatch"
        means "The language does not have the version that `If-Match` or `If-None-Match` expects. Nothing was changed."
        remedy "Read it again, and send its new `ETag`."
        member "version" "the current version; 0 if the language does not exist or was not set through the API"
        example r#"{"detail": "the language lua has version 7; fetch it again before changing it", "version": 7}"#

    LanguageOfFile "language-of-file" CONFLICT "The language is defined in a configuration file"
        means "The nodes' files define this language, so the API cannot remove it."
        remedy "Disable it: `PATCH` with `{\"disabled\": true}`."
        member "language" "its name"
        example r#"{"detail": "python is defined in the nodes' configuration files and cannot be removed; disable it with PATCH {\"disabled\": true}", "language": "python"}"#

    NameTaken "name-taken" CONFLICT "A name belongs to another language"
        means "The name of a language, or one of its aliases, is a name or an alias of another one."
        remedy "Choose another name, or remove it from the other language first."
        member "name" "the name"
        member "language" "the language that has it"
        example r#"{"detail": "\"py\" is a name or an alias of the language python; choose another one, or define python without it first", "language": "python", "name": "py"}"#

    TooManyLanguages "too-many-languages" CONFLICT "Too many custom languages"
        means "The number of languages set through the API has reached its limit."
        remedy "Remove one first."
        member "limit" "the maximum number"
        example r#"{"detail": "the limit of 256 custom languages is reached; remove one first", "limit": 256}"#

    UnknownJob "unknown-job" NOT_FOUND "Job not found"
        means "The job does not exist, has expired, or belongs to another owner."
        remedy "Check the id against a [list](api.md#lists). `retention_s` sets how long a finished job is kept."
        member "job" "the id"
        example r#"{"detail": "there is no job 01900000-0000-7000-8000-000000000000; it may have expired", "job": "01900000-0000-7000-8000-000000000000"}"#

    AlreadyFinished "already-finished" CONFLICT "The job has already finished"
        means "A finished job cannot be cancelled."
        remedy "Nothing needs to be done."
        member "job" "its id"
        example r#"{"detail": "job 01900000-0000-7000-8000-000000000000 has already finished, and a result never changes", "job": "01900000-0000-7000-8000-000000000000"}"#

    Unfinished "unfinished" CONFLICT "The job has no result yet"
        means "Only a finished job can be removed; this one is queued or running."
        remedy "Cancel it first, or wait for it to finish."
        member "job" "its id"
        example r#"{"detail": "job 01900000-0000-7000-8000-000000000000 has not finished; cancel it first, or wait for it to finish", "job": "01900000-0000-7000-8000-000000000000"}"#

    Undelivered "undelivered" CONFLICT "The job's webhook is still pending"
        means "A job with a pending webhook cannot be removed."
        remedy "Wait until `callback.state` is `delivered` or `failed`."
        member "job" "its id"
        example r#"{"detail": "the callback of job 01900000-0000-7000-8000-000000000000 is still to be delivered; it can be removed once it is delivered, or has failed permanently", "job": "01900000-0000-7000-8000-000000000000"}"#

    NotDeliverable "not-deliverable" CONFLICT "The webhook cannot be redelivered"
        means "The job has no webhook, has not finished, or its webhook has used all attempts."
        remedy "Check the job's `callback`. After the last attempt, fetch the result yourself."
        member "job" "its id"
        example r#"{"detail": "job 01900000-0000-7000-8000-000000000000 has no callback", "job": "01900000-0000-7000-8000-000000000000"}"#

    IdempotencyConflict "idempotency-conflict" CONFLICT "The Idempotency-Key was used for another request"
        means "A job, a token, a build or a rejudging was already created with this key and a different request."
        remedy "Use a new key for a new request. If it should be the same request, compare the two."
        member "field" "`Idempotency-Key`"
        member "job" "the job that has the key, if it is a job"
        example r#"{"detail": "the Idempotency-Key was used for job 01900000-0000-7000-8000-000000000000 with a different request; use a new key for a new request", "field": "Idempotency-Key", "job": "01900000-0000-7000-8000-000000000000"}"#

    OlderNodes "older-nodes" CONFLICT "Some nodes need an upgrade"
        means "Some nodes run a version that lacks this feature."
        remedy "Upgrade all nodes first."
        member "nodes" "their ids, where they are known"
        example r#"{"detail": "some nodes run an older version; upgrade all nodes first", "nodes": [2]}"#

    NotInteractive "not-interactive" CONFLICT "The job is not interactive"
        means "The job was submitted without `interactive`."
        remedy "Submit it with `\"interactive\": true`, or follow its events."
        member "job" "its id"
        example r#"{"detail": "job 01900000-0000-7000-8000-000000000000 was submitted without \"interactive\": true; follow it at /v1/jobs/01900000-0000-7000-8000-000000000000/events", "job": "01900000-0000-7000-8000-000000000000"}"#

    NotAWebSocket "not-a-websocket" BAD_REQUEST "This endpoint requires a WebSocket"
        means "The request is not a WebSocket handshake, or a handshake for `/attach` does not offer the subprotocol `quorun.attach.v1`."
        remedy "Use a client that speaks WebSocket, such as `quorun run --interactive`; see [interactive jobs](streaming-and-webhooks.md#interactive-jobs-get-v1jobsidattach)."
        example r#"{"detail": "the request does not open a WebSocket with the subprotocol quorun.attach.v1: Connection header did not include 'upgrade'"}"#

    WebSocketVersion "websocket-version" UPGRADE_REQUIRED "Unsupported WebSocket version"
        means "`Sec-WebSocket-Version` is missing, or is not 13. The response names the supported version."
        remedy "Use a client that follows RFC 6455."
        example r#"{"detail": "the WebSocket should have the version 13"}"#

    NoToken "no-token" UNAUTHORIZED "Missing API token"
        means "Authentication is enabled, and the `Authorization` header is missing, repeated, or not a bearer token."
        remedy "Send one `Authorization: Bearer TOKEN` header. An admin can create a token (API key) with `quorun token create`."
        example r#"{"detail": "missing API token: send one header Authorization: Bearer TOKEN (curl -H 'Authorization: Bearer TOKEN', quorun --token-file FILE); an admin creates tokens with quorun token create"}"#

    UnknownToken "unknown-token" UNAUTHORIZED "Invalid API token"
        means "The token is invalid, has expired, or was revoked."
        remedy "Check that it is complete, or ask for a new one."
        example r#"{"detail": "invalid token; it may have been revoked or truncated"}"#

    NotAllowed "not-allowed" FORBIDDEN "The token lacks permission"
        means "The token's role or scopes do not allow this request, or a temporary token cannot use the endpoint or field."
        remedy "Use a token with the necessary [role and scopes](authentication.md#roles-and-scopes), or change what `field` names."
        member "role" "the role that the token has"
        member "needed" "the required role"
        member "scopes" "the scopes of the endpoint"
        member "field" "the part of the request that the token does not allow"
        member "value" "its value"
        member "limit" "the maximum that the token allows"
        example r#"{"detail": "this request needs a token with the role admin; this one has submit", "needed": "admin", "role": "submit"}"#,
            r#"{"detail": "this request needs a token with the scope sessions", "scopes": ["sessions"]}"#,
            r#"{"detail": "limits.cpu_ms: this token allows at most 2000, not 5000", "field": "limits.cpu_ms", "limit": 2000, "value": 5000}"#

    TokensDisabled "tokens-disabled" CONFLICT "Authentication is disabled"
        means "The node accepts requests without a token, so a new token would protect nothing."
        remedy "[Create the first admin token](../operating/security.md#tokens), and start all nodes with `--tokens`."
        example r#"{"detail": "authentication is disabled on this node; start all nodes with --tokens FILE first"}"#

    NoSuchToken "no-such-token" NOT_FOUND "Token not found"
        means "No token has the id in the path. It may have been revoked."
        remedy "`GET /v1/tokens` lists the ids."
        example r#"{"detail": "no token has this id"}"#

    TokenOfFile "token-of-file" CONFLICT "The token is defined in a file"
        means "The API cannot rotate or revoke a token of the nodes' token file."
        remedy "Change the file on every node."
        example r#"{"detail": "this token is in the file of --tokens; remove it on every node with `quorun token revoke ID --file FILE`"}"#

    TokenRotated "token-rotated" CONFLICT "The token was already rotated"
        means "A token can have only one successor."
        remedy "Rotate the successor, which the token names in `replaced_by`."
        example r#"{"detail": "this token was already rotated; its successor is 3f1c09a2b7de"}"#

    TooManyTokens "too-many-tokens" CONFLICT "The cluster has too many tokens"
        means "The cluster has reached its limit of tokens, and none has expired."
        remedy "Revoke unused tokens. Give the users of a site temporary tokens, which have no limit."
        member "limit" "the maximum number of tokens"
        example r#"{"detail": "the cluster has 10000 valid tokens, which is the maximum", "limit": 10000}"#

    ForeignOrigin "foreign-origin" FORBIDDEN "Cross-origin request not allowed"
        means "A web page from another origin, or a proxy, has called a node that has authentication disabled."
        remedy "Allow the origin with `--cors-origin` (CORS) or the proxy with `--open`, or enable [authentication](../operating/security.md#tokens)."
        member "field" "`Origin`"
        member "value" "the origin"
        example r#"{"detail": "cross-origin requests are not allowed while authentication is disabled; allow the origin with --cors-origin", "field": "Origin", "value": "https://pages.example"}"#

    RateLimited "rate-limited" TOO_MANY_REQUESTS "Rate limit exceeded"
        means "The token has exceeded its request rate at this node. `RateLimit-Policy` and `RateLimit` show the quota."
        remedy "Retry after `Retry-After`. Submit and await jobs in batches."
        retry true
        member "field" "`requests`, or `end_user.requests` for the limit of an end user"
        member "limit" "the allowed requests per second"
        example r#"{"detail": "rate limit exceeded: this token is limited to 5 requests per second per node, with bursts of 10; retry in 1 s", "field": "requests", "limit": 5}"#

    OwnerBusy "owner-busy" TOO_MANY_REQUESTS "Too many unfinished jobs"
        means "The owner, or one of its end users, has reached its limit of unfinished work."
        remedy "Retry after `Retry-After`, when some of its jobs have finished."
        retry true
        member "field" "`jobs`, `end_user.jobs` or `end_user.share` for unfinished jobs; `queue.jobs` or `queue.bytes` for queued jobs"
        member "value" "the current amount"
        member "limit" "the maximum amount"
        example r#"{"detail": "team-7 has 4 unfinished jobs of the 4 that its token allows in the whole cluster", "field": "jobs", "limit": 4, "value": 4}"#

    QueueFull "queue-full" TOO_MANY_REQUESTS "The queue is full"
        means "The cluster's queue has reached its limit of jobs, bytes or different requirements."
        remedy "Retry after `Retry-After`, at any node. The limit does not reject the retry of an accepted job."
        retry true
        member "field" "`queue.jobs`, `queue.bytes`, or `requires` for the number of different requirements"
        member "value" "the current amount"
        member "limit" "the maximum amount"
        example r#"{"detail": "the queue is full with 100000 jobs; retry later", "field": "queue.jobs", "limit": 100000, "value": 100000}"#

    ClientBusy "client-busy" TOO_MANY_REQUESTS "Too many concurrent requests from this client"
        means "This address or end user has reached its limit of open requests or bytes at this node."
        remedy "Wait until some requests end. Clients behind one address share [the limits](configuration.md)."
        retry true
        member "field" "`connections`, `waiting` (requests that wait for a job, or follow one) or `body_bytes` (of requests and large responses in progress)"
        member "value" "the amount including this request"
        member "limit" "the maximum amount"
        example r#"{"detail": "this address would have 513 requests that wait for a job at this node, but the limit is 512; wait for some to finish", "field": "waiting", "limit": 512, "value": 513}"#

    NodeBusy "node-busy" SERVICE_UNAVAILABLE "This node is overloaded"
        means "This node has reached its limit of open requests or bytes."
        remedy "Retry, here or at another node."
        retry true
        member "field" "`connections`, `waiting` or `body_bytes`"
        member "value" "the amount including this request"
        member "limit" "the maximum amount"
        example r#"{"detail": "this node would have 2049 requests that wait for a job, but the limit is 2048; retry later or use another node", "field": "waiting", "limit": 2048, "value": 2049}"#

    DiskFull "disk-full" SERVICE_UNAVAILABLE "This node is low on disk space"
        means "This node rejects jobs to keep room for those that it has accepted."
        remedy "Try another node. The operator must free space, or lower `--min-free-mb`."
        retry true
        member "left_mib" "the free disk space in MiB"
        example r#"{"detail": "the disk of this node has 100 MiB left; other nodes may still take jobs", "left_mib": 100}"#

    NoQuorum "no-quorum" SERVICE_UNAVAILABLE "The cluster has no leader that this node can reach"
        means "The voters have no majority or are electing a leader, or this node is cut off or shutting down. Nothing was changed."
        remedy "Retry at any node. If the error persists, check `GET /readyz` of each node."
        retry true
        example r#"{"detail": "no leader was reached within 10s; nothing was changed; try again, at any node"}"#

    ClusterUnreachable "cluster-unreachable" SERVICE_UNAVAILABLE "Another cluster does not respond"
        means "Several clusters share this address. The one responsible for the job or its `Idempotency-Key` does not respond, but may have accepted the request."
        remedy "Retry after `Retry-After`, with the same key."
        retry true
        member "cluster" "its name"
        example r#"{"detail": "the cluster west does not answer, and this request needs it", "cluster": "west"}"#

    Unconfirmed "unconfirmed" SERVICE_UNAVAILABLE "The cluster did not confirm the request in time"
        means "The cluster may have accepted the request, or may still do so."
        remedy "Send a submission again with the same `Idempotency-Key`, or look for `job`. Changes of the cluster or of a language can be sent again."
        retry true
        member "job" "the id that the job has if it was accepted; of a submission only"
        example r#"{"detail": "the cluster did not confirm within 10s; the request may or may not have been applied: look for job 01900000-0000-7000-8000-000000000000, or send the request again with the same Idempotency-Key", "job": "01900000-0000-7000-8000-000000000000"}"#

    NodeFailing "node-failing" SERVICE_UNAVAILABLE "This node is failing"
        means "This node cannot read its disk or keep its ledger up to date. A worker node also returns this error if it cannot reach a member, or is asked for a backup. So does a node without `--tokens` whose cluster has got tokens."
        remedy "Try another node. The node's log has the cause."
        retry true
        example r#"{"detail": "the ledger could not be read: input/output error; try another node"}"#

    LedgerDiffers "ledger-differs" SERVICE_UNAVAILABLE "The ledger of this node differs from the others'"
        means "This node has computed another ledger from the same log. It serves no requests."
        remedy "Try another node. The detail tells the operator what to do."
        retry true
        example r#"{"detail": "this node does not serve clients: its ledger differs from that of node 1, 3 at entry 117, and these are most of the voters"}"#

    NodeEnding "node-ending" SERVICE_UNAVAILABLE "This node is shutting down"
        means "The node began to shut down while this request waited. Accepted work continues."
        remedy "Retry at another node. If the error has a `job`, fetch that job instead of submitting it again."
        retry true
        member "job" "the job that was waited for"
        example r#"{"detail": "job 01900000-0000-7000-8000-000000000000 was accepted and continues; fetch its result from another node at /v1/jobs/01900000-0000-7000-8000-000000000000", "job": "01900000-0000-7000-8000-000000000000"}"#

    AttemptsLost "attempts-lost" SERVICE_UNAVAILABLE "The session could not be created or changed"
        means "The nodes have failed to create or change a session, usually because a node or a sandbox stopped. Its files and variables are unchanged."
        remedy "Send the request again; a `rewind` needs a new `Idempotency-Key`. If the error persists, an operator must remove the cause in `detail`."
        retry true
        example r#"{"detail": "gave up after 3 of 3 attempts; the last one: its node restarted; try again, a rewind with a new Idempotency-Key"}"#

    NotFinished "not-finished" GATEWAY_TIMEOUT "The job has not finished yet"
        means "`/lang` waited for ten minutes. The job was accepted and continues."
        remedy "Fetch the result later with `GET /v1/jobs/{id}`, using the ID in `job`."
        member "job" "its id"
        example r#"{"detail": "job 01900000-0000-7000-8000-000000000000 was accepted but has not finished in 600s; fetch its result later at /v1/jobs/01900000-0000-7000-8000-000000000000", "job": "01900000-0000-7000-8000-000000000000"}"#

    UnknownFile "unknown-file" NOT_FOUND "File not found"
        means "The owner of the token has not stored a file with this SHA-256, or it has expired."
        remedy "Upload it with `PUT /v1/files/{sha256}`. Unused [files](api.md#files) expire."
        member "sha256" "the SHA-256"
        member "field" "of a submission: the field that refers to the file"
        example r#"{"detail": "there is no file e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855; it may have expired", "field": "tests[0].stdin_sha256", "sha256": "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"}"#

    UnknownProblem "unknown-problem" NOT_FOUND "Problem not found"
        means "The owner of the token has not stored a problem with this name."
        remedy "Store it with `quorun problem push` or `PUT /v1/problems/{name}`, or check its name with `GET /v1/problems`."
        member "problem" "the name"
        member "field" "`problem` of the submission that names it"
        example r#"{"detail": "there is no problem summ", "field": "problem", "problem": "summ"}"#

    NotTried "not-tried" SERVICE_UNAVAILABLE "The problem could not be validated"
        means "A job of the problem's [validation](problems.md#validation) has failed in the cluster, was cancelled, or has not finished in time. The problem is not stored."
        remedy "Try again when the cluster is less busy. `detail` names the job and the cause."
        retry true
        example r#"{"detail": "the cluster could not try the problem: job 01a2c715-74a1-7606-81d2-495836815d07 has not finished within 600 s"}"#

    ProblemChanged "problem-changed" PRECONDITION_FAILED "Problem version mismatch"
        means "The problem does not have the version that `If-Match` or `If-None-Match` expects, or others kept changing it during a `PATCH`. Nothing was changed."
        remedy "Read it again, and send its new `ETag`."
        member "problem" "its name"
        member "version" "the current version; 0 if the problem does not exist"
        example r#"{"detail": "the problem sum has version 7; fetch it again before changing it", "problem": "sum", "version": 7}"#

    TooManyProblems "too-many-problems" CONFLICT "The owner has too many problems"
        means "The owner has reached its limit of problems."
        remedy "Remove unused problems."
        member "limit" "the maximum number"
        example r#"{"detail": "this owner has reached the limit of 10000 problems; remove unused ones", "limit": 10000}"#

    UnknownSubmission "unknown-submission" NOT_FOUND "Submission not found"
        means "The job was no submission to a problem, or belongs to somebody else. Or its record was removed: on request, with its problem or end user, or by the quota."
        remedy "List the submissions with `GET /v1/submissions`."
        member "submission" "the id"
        example r#"{"detail": "there is no submission 01900000-0000-7000-8000-000000000000", "submission": "01900000-0000-7000-8000-000000000000"}"#

    UnknownRejudging "unknown-rejudging" NOT_FOUND "Rejudging not found"
        means "The owner of the token has no rejudging with this id. It may have been discarded, or removed after 30 days."
        remedy "List the rejudgings with `GET /v1/rejudgings`."
        member "rejudging" "the id"
        example r#"{"detail": "there is no rejudging 01900000-0000-7000-8000-000000000000", "rejudging": "01900000-0000-7000-8000-000000000000"}"#

    UnfinishedRejudging "unfinished-rejudging" CONFLICT "The rejudging is not finished"
        means "Some of its jobs have no result yet."
        remedy "Wait until its `state` is `ready`."
        member "value" "how many jobs have finished"
        member "limit" "how many there are so far"
        example r#"{"detail": "3 of 12 jobs have finished so far", "value": 3, "limit": 12}"#

    OutdatedRejudging "outdated-rejudging" CONFLICT "The rejudging is out of date"
        means "A problem was removed, or what judges it has changed, since the rejudging began. Nothing was applied."
        remedy "Discard the rejudging, and start another one."
        member "problem" "its name"
        example r#"{"detail": "the problem sum has been changed or removed since this rejudging began, so its results are out of date; discard it, and start another one", "problem": "sum"}"#

    TooManyRejudgings "too-many-rejudgings" CONFLICT "There are too many rejudgings"
        means "The owner or the cluster has reached its limit of rejudgings."
        remedy "Discard some of them. Applied results are kept."
        member "limit" "the maximum number"
        example r#"{"detail": "there are 1000 rejudgings, which is the most", "limit": 1000}"#

    WrongHash "wrong-hash" UNPROCESSABLE_ENTITY "SHA-256 mismatch"
        means "The body does not have the SHA-256 that the path names. Nothing was stored."
        remedy "Send the file unchanged: `curl -T FILE`, or `--data-binary @FILE`. If it changed meanwhile, compute the hash again."
        member "field" "`body`"
        member "sha256" "the SHA-256 of the body"
        example r#"{"detail": "the body has the SHA-256 e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855, not the one in the path; nothing was stored", "field": "body", "sha256": "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"}"#

    FileNeeded "file-needed" CONFLICT "The file is in use"
        means "A job that has not finished, a session, a problem or a rejudging needs the file."
        remedy "Wait for the job or the rejudging, or remove the session or the problem. Purging an earlier run of a session releases its files."
        member "sha256" "the hash"
        member "needed_by" "up to 10 resources that use the file"
        example r#"{"detail": "the file is needed by problem sum", "needed_by": [{"id": "sum", "kind": "problem"}], "sha256": "5891b5b522d5df086d0ff0b110fbd9d21bb4fc7163af34d08286a2e846f6be03"}"#

    FileQuota "file-quota" CONFLICT "Storage quota exceeded"
        means "The owner's files and the last runs of its sessions are larger than the cluster allows, or would be with this file. An end user has only a share of that."
        remedy "Remove unused files or sessions, or ask the operator to raise `--files-per-owner-mb`."
        member "value" "the total size in bytes, including this file"
        member "limit" "the quota in bytes"
        example r#"{"detail": "storage quota exceeded: this owner's files and sessions use 1048000 bytes, and 1000 more would exceed the limit of 1048576", "limit": 1048576, "value": 1049000}"#

    FileNotStored "file-not-stored" SERVICE_UNAVAILABLE "The file was not stored"
        means "Neither a majority of the voters nor the object storage has confirmed the file."
        remedy "Retry. If the error persists, check `GET /v1/cluster`, the disks and the object storage."
        retry true
        member "value" "how many voters have it, without an object storage"
        member "limit" "how many are needed, without an object storage"
        example r#"{"detail": "1 of the 2 nodes that are needed have stored the file: node 3: the disk of this node has no room for the file", "limit": 2, "value": 1}"#

    FileUnavailable "file-unavailable" SERVICE_UNAVAILABLE "The content of the file cannot be read"
        means "The file exists, but the nodes that store it are unreachable, or the object storage is failing or returns corrupt data."
        remedy "Try again when the nodes or the storage are back, or store the file again."
        retry true
        member "sha256" "the SHA-256"
        example r#"{"detail": "no node has the content of file e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855", "sha256": "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"}"#

    UnknownEnvironment "unknown-environment" NOT_FOUND "Environment not found"
        means "The caller has no environment with this name, or no build of it with this tag is ready."
        remedy "`GET /v1/environments` lists them with their tags and builds."
        member "environment" "the name"
        member "field" "`environment`, if a job or a problem names it"
        example r#"{"detail": "the environment \"app\" does not exist", "environment": "app"}"#,
            r#"{"detail": "the environment \"app\" does not exist", "environment": "app", "field": "environment"}"#

    TooManyEnvironments "too-many-environments" CONFLICT "The owner has too many environments"
        means "The owner has reached its limit of environments. They do not expire."
        remedy "Remove unused environments."
        member "limit" "the maximum number"
        example r#"{"detail": "this owner has 10000 environments, which is the most (--sessions-per-owner)", "limit": 10000}"#

    EnvironmentExists "environment-exists" PRECONDITION_FAILED "The environment exists already"
        means "The request has `If-None-Match: *`, and the owner has an environment with this name. Nothing was built."
        remedy "Choose another name, or leave out the header to replace it."
        member "environment" "its name"
        example r#"{"detail": "the environment \"app\" exists already; choose another name, or leave out If-None-Match to replace it", "environment": "app"}"#

    BuildFailed "build-failed" UNPROCESSABLE_ENTITY "The build has failed"
        means "The environment was not built. Sessions still get its previous version."
        remedy "Correct the cause and send the request again. Steps that have succeeded are cached."
        member "build" "the path of the build, which has its log"
        example r#"{"detail": "step 1 (RUN false): exit code 1", "build": "/v1/environments/app/builds/01900000-0000-7000-8000-000000000002"}"#

    UnknownSession "unknown-session" NOT_FOUND "Session not found"
        means "No session of the caller has this id, or it has expired."
        remedy "Create a new session. `ttl_s` says how long one is kept after its last use."
        member "session" "the id"
        example r#"{"detail": "there is no such session; it may have expired", "session": "01900000-0000-7000-8000-000000000000"}"#

    UnknownSessionFile "unknown-session-file" NOT_FOUND "File not found in the session"
        means "The path does not exist in the session. The `files` endpoints also return this error for a path that is not a regular file."
        remedy "`GET /v1/sessions/{id}/files` lists its files."
        member "path" "the path"
        example r#"{"detail": "the session has no file \"data.csv\"", "path": "data.csv"}"#

    PermissionDenied "permission-denied" FORBIDDEN "Permission denied in the session"
        means "The file permissions in the session deny access to this user. This is unrelated to the API token."
        remedy "Change the permissions, or name another `user`, such as `root`."
        member "path" "the path"
        example r#"{"detail": "/etc/shadow: Permission denied (os error 13)", "path": "/etc/shadow"}"#

    WrongPathType "wrong-path-type" UNPROCESSABLE_ENTITY "Wrong file type"
        means "The request expects a file but the path is a directory, or it expects a directory but the path is not one."
        remedy "`?depth=0` describes a path, and `?depth=1` lists a directory."
        member "path" "the path"
        example r#"{"detail": "/etc: Is a directory (os error 21)", "path": "/etc"}"#

    UnknownProcess "unknown-process" NOT_FOUND "Process not found in the session"
        means "The process has exited, or the session's container has stopped."
        remedy "`GET /v1/sessions/{id}/processes` lists the running processes."
        member "pid" "its number"
        example r#"{"detail": "the session has no process 12; it may have ended", "pid": 12}"#

    PortClosed "port-closed" BAD_GATEWAY "Nothing listens on the session's port"
        means "The server has not started yet, or has exited. It did not receive the request."
        remedy "Start the server, and try again. A command in the session's `start` runs again after each restore."
        example r#"{"detail": "nothing listens on port 8000 of the session"}"#

    PortFailed "port-failed" BAD_GATEWAY "The session's server did not respond"
        means "The server has closed the connection, stayed silent for too long, or sent something other than HTTP/1. It may have acted on the request."
        remedy "Read the server's output. For other protocols, use the tunnel."
        example r#"{"detail": "the server on port 8000 sent no HTTP response: connection closed before message completed"}"#

    ContainerFailed "machine-failed" SERVICE_UNAVAILABLE "The session's container has failed"
        means "The container cannot be reached, or stopped during the request. The last checkpoint is intact."
        remedy "Try again. The next run restores the session if necessary."
        retry true
        example r#"{"detail": "the session's container has failed: it has not answered in time"}"#

    TooManySessions "too-many-sessions" CONFLICT "The owner has too many sessions"
        means "The owner has reached its limit of sessions."
        remedy "Remove unused sessions, or give them a shorter `ttl_s`."
        member "limit" "the maximum number"
        example r#"{"detail": "this owner has reached the limit of 10000 sessions (--sessions-per-owner); remove unused ones", "limit": 10000}"#

    SessionBusy "session-busy" CONFLICT "The session is busy"
        means "An earlier run did not finish in time, or the session has too many runs in progress."
        remedy "Wait for its job, or cancel it."
        member "job" "the job of the run"
        example r#"{"detail": "the session is busy with job 01900000-0000-7000-8000-000000000000; wait for it, or cancel it", "job": "01900000-0000-7000-8000-000000000000"}"#

    SessionParked "session-parked" CONFLICT "The session is parked"
        means "The request has `wake=false`, and only a container can answer it."
        remedy "Repeat it without that parameter, which restores the session."
        example r#"{"detail": "the session is parked, and its checkpoint cannot answer this; leave out wake=false to restore it"}"#

    NoSuchRange "no-such-range" RANGE_NOT_SATISFIABLE "Range not satisfiable"
        means "The `Range` header asks for bytes beyond the end of the file."
        remedy "`Content-Range` has the size of the file."
        member "field" "`Range`"
        member "limit" "size of the file, bytes"
        example r#"{"detail": "the file has 5 bytes, and the range starts beyond its end", "field": "Range", "limit": 5}"#

    UnknownNode "unknown-node" NOT_FOUND "Node not found"
        means "No node of the cluster has this id."
        remedy "`GET /v1/cluster` lists the nodes. Ids are not reused."
        member "node" "the id"
        example r#"{"detail": "node 9 does not belong to this cluster; its nodes are 1, 2, 3", "node": 9}"#

    NodeAlive "node-alive" CONFLICT "The node address is already in use"
        means "A new node has the address of a member that was not declared lost."
        remedy "Give it an address of its own, or remove the member first."
        member "node" "the member"
        example r#"{"detail": "node 2 has the address 10.0.0.2:7000 and was not declared lost; a new node needs an address of its own, or node 2 has to be removed first", "node": 2}"#

    NoMajorityLeft "no-majority-left" CONFLICT "The cluster would lose its majority"
        means "Without the node, no majority of the voters would be alive."
        remedy "Bring nodes back, or add some, first."
        member "node" "the node"
        example r#"{"detail": "without node 1, 1 of 2 voters would be alive, which is no majority; bring nodes back or add some first", "node": 1}"#

    NotAVoter "not-a-voter" CONFLICT "Only a voter can lead"
        means "The request names a learner or a worker node."
        remedy "Name a voter: `role` in `GET /v1/cluster`."
        member "node" "the node"
        example r#"{"detail": "node 6 has no vote; only voters lead", "node": 6}"#

    LeaderNotMoved "leader-not-moved" CONFLICT "The leadership was not moved"
        means "There is no other voter, or the named one has not taken over."
        remedy "The detail says why; try again, or name another node."
        example r#"{"detail": "there is no other voter"}"#

    Internal "internal" INTERNAL_SERVER_ERROR "Quorun has a bug"
        means "The request has hit a bug. The node continues."
        remedy "Report it, with the node's log of that time."
        example r#"{"detail": "internal error; see the node's log for details"}"#
}

impl ErrorType {
    /// Returns the error type whose `type` ends with this slug.
    pub fn of_slug(slug: &str) -> Option<Self> {
        Self::ALL
            .iter()
            .copied()
            .find(|kind| kind.described().slug == slug)
    }

    /// Returns the value of the `type` member.
    pub fn uri(self) -> String {
        format!("{PREFIX}{}", self.described().slug)
    }

    /// Returns whether an error of this type can have a member with this name.
    pub fn has(self, member: &str) -> bool {
        let mut members = self.described().members.iter();
        members.any(|(name, _)| *name == member)
    }

    /// Returns examples of complete response bodies.
    pub fn examples(self) -> impl Iterator<Item = serde_json::Value> {
        let examples = self.described().examples.iter();
        examples.map(move |example| self.complete(example))
    }

    fn complete(self, example: &str) -> serde_json::Value {
        // The tests check that every example in the list parses.
        let mut shown: serde_json::Map<String, serde_json::Value> =
            serde_json::from_str(example).unwrap_or_default();
        shown.insert("type".to_owned(), self.uri().into());
        shown.insert("title".to_owned(), self.described().title.into());
        shown.insert("status".to_owned(), self.described().status.as_u16().into());
        shown.into()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::{Map, Value};

    use super::*;

    #[test]
    fn every_error_type_has_a_complete_example() {
        let mut slugs = BTreeSet::new();
        for kind in ErrorType::ALL {
            let described = kind.described();
            assert!(slugs.insert(described.slug), "{kind:?} is not alone");
            assert_eq!(ErrorType::of_slug(described.slug), Some(*kind));
            let sound = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
            assert!(described.slug.chars().all(sound), "{kind:?}");
            assert!(described.status.is_client_error() || described.status.is_server_error());
            for text in [described.title, described.means, described.remedy] {
                assert!(
                    text.starts_with(|c: char| !c.is_lowercase()),
                    "{kind:?}: {text}"
                );
            }
            let mut shown = Map::new();
            for example in described.examples {
                shown.extend(serde_json::from_str::<Map<String, Value>>(example).unwrap());
            }
            let has: BTreeSet<_> = shown.keys().map(String::as_str).collect();
            let mut should: BTreeSet<_> = described.members.iter().map(|(name, _)| *name).collect();
            should.insert("detail");
            assert_eq!(has, should, "{kind:?}");
        }
    }
}
