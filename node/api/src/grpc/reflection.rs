//! gRPC reflection. tonic's service ends the stream at the first unknown symbol, but tools probe for symbols and expect
//! an error message on a stream that continues. So each request gets a stream of its own, inside this process.

use futures::TryStreamExt;
use futures::stream::BoxStream;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::{Request, Response, Status, Streaming};
use tonic_reflection::server::Builder;

/// Wraps tonic's service.
struct Continuing<S>(S);

fn builder() -> Builder<'static> {
    Builder::configure()
        .register_encoded_file_descriptor_set(dtkv_contract::v1::DESCRIPTOR)
        .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
        // For tools that print the details of errors.
        .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)
}

/// Both versions of the protocol have the same messages, in different packages.
macro_rules! version {
    ($version:ident, $build:ident) => {
        pub(crate) use $version::service as $version;

        mod $version {
            use super::*;
            use tonic_reflection::pb::$version::server_reflection_client::ServerReflectionClient;
            use tonic_reflection::pb::$version::server_reflection_response::MessageResponse;
            use tonic_reflection::pb::$version::server_reflection_server::{
                ServerReflection, ServerReflectionServer,
            };
            use tonic_reflection::pb::$version::{
                ErrorResponse, ServerReflectionRequest, ServerReflectionResponse,
            };

            pub fn service() -> Option<ServerReflectionServer<impl ServerReflection>> {
                let built = builder().$build();
                let built = built.inspect_err(|error| tracing::error!(%error, "cannot offer gRPC reflection"));
                Some(ServerReflectionServer::new(Continuing(built.ok()?)).accept_compressed(Gzip))
            }

            #[tonic::async_trait]
            impl<S: ServerReflection> ServerReflection for Continuing<ServerReflectionServer<S>> {
                type ServerReflectionInfoStream = BoxStream<'static, Result<ServerReflectionResponse, Status>>;

                async fn server_reflection_info(
                    &self,
                    requests: Request<Streaming<ServerReflectionRequest>>,
                ) -> Result<Response<Self::ServerReflectionInfoStream>, Status> {
                    let server = self.0.clone();
                    let answer = move |request| answer(server.clone(), request);
                    Ok(Response::new(Box::pin(requests.into_inner().try_filter_map(answer))))
                }
            }

            async fn answer<S: ServerReflection>(
                server: ServerReflectionServer<S>,
                request: ServerReflectionRequest,
            ) -> Result<Option<ServerReflectionResponse>, Status> {
                let mut client = ServerReflectionClient::new(server);
                let responses = client.server_reflection_info(tokio_stream::once(request.clone())).await?;
                Ok(responses.into_inner().message().await.unwrap_or_else(|status| {
                    let error_message = status.message().to_owned();
                    let error = ErrorResponse { error_code: status.code().into(), error_message };
                    Some(ServerReflectionResponse {
                        valid_host: request.host.clone(),
                        original_request: Some(request),
                        message_response: Some(MessageResponse::ErrorResponse(error)),
                    })
                }))
            }
        }
    };
}

version!(v1, build_v1);
// For older tools.
version!(v1alpha, build_v1alpha);
