# quorun/sandbox-dotnet: C# on .NET from conda-forge, on top of the standard image.
ARG BASE=quorun.invalid/sandbox:2.0.0
FROM ${BASE} AS packages
LABEL quorun.stage=packages
COPY Dockerfile host.* /tmp/dotnet/
# Of the SDK only the compiler stays. Programs get implicit usings, as in a console project.
RUN set -eu; cd /tmp/dotnet; \
    sh /usr/local/lib/quorun/online sh /usr/local/lib/quorun/conda-install /opt/dotnet 'dotnet-sdk ==10.0.401' 'dotnet-runtime 10.0.*'; \
    cd /opt/dotnet; \
    mv lib/dotnet/sdk/*/Roslyn/bincore compiler; \
    printf 'global using %s;\n' System System.Collections.Generic System.IO System.Linq System.Threading System.Threading.Tasks \
        > Usings.cs; \
    printf -- '-r:%s\n' "$PWD"/lib/dotnet/packs/Microsoft.NETCore.App.Ref/*/ref/*/*.dll > references.rsp; \
    echo '{"runtimeOptions": {"framework": {"name": "Microsoft.NETCore.App", "version": "10.0.0"}}}' > runtimeconfig.json; \
    rm -rf include lib/dotnet/sdk* lib/dotnet/templates lib/dotnet/*/Microsoft.AspNetCore.*

FROM ${BASE}
COPY --from=packages /opt/dotnet /opt/dotnet
COPY csc /usr/local/bin/
RUN chmod 755 /usr/local/bin/csc && ln -s /opt/dotnet/lib/dotnet/dotnet /usr/local/bin/
