%% Erlang baselines: gen_server:call, a burst of casts, spawn and exit, and three Savina workloads on bare processes.
%% Reads lines "CASE N" and answers each with one line of JSON, as the peers' scripts do; see _beam.py.
-module(beam).
-export([main/0, init/1, handle_call/3, handle_cast/2]).

init(_) -> {ok, 0}.
handle_call({take, N}, _From, S) -> {reply, S + N, S + N}.
handle_cast({add, N, _Label}, S) -> {noreply, S + N}.

calls(_, 0) -> ok;
calls(P, N) -> gen_server:call(P, {take, 1}), calls(P, N - 1).

casts(_, 0) -> ok;
casts(P, N) -> gen_server:cast(P, {add, 1, label}), casts(P, N - 1).

%% Matches Tenure's tell case: send bursts of 512 and wait for the receiver after each.
bursts(_, N) when N =< 0 -> ok;
bursts(P, N) -> casts(P, 512), gen_server:call(P, {take, 0}), bursts(P, N - 512).

spawns(0) -> ok;
spawns(N) ->
    {Q, M} = spawn_monitor(fun() -> receive stop -> ok end end),
    Q ! stop,
    receive {'DOWN', M, _, Q, _} -> ok end,
    spawns(N - 1).

ping(Other, N) when N =< 0 -> Other ! stop;
ping(Other, N) -> Other ! {ping, self()}, receive pong -> ping(Other, N - 2) end.
pong() -> receive {ping, From} -> From ! pong, pong(); stop -> ok end.

%% The token 0 ends each process of the ring in turn.
hop(Next) -> receive 0 -> Next ! 0; N -> Next ! N - 1, hop(Next) end.
ring(N) ->
    First = lists:foldl(fun(_, Next) -> spawn(fun() -> hop(Next) end) end, self(), lists:seq(1, 99)),
    First ! N,
    hop(First).

branch(Parent, 1) -> Parent ! 1;
branch(Parent, Leaves) ->
    Self = self(),
    Children = [spawn_link(fun() -> receive go -> branch(Self, Leaves div 10) end end) ! go || _ <- lists:seq(1, 10)],
    Parent ! lists:sum([receive N when is_integer(N) -> N end || _ <- Children]).

%% A new process has no messages left from another case.
alone(F) -> {_, M} = spawn_monitor(F), receive {'DOWN', M, _, _, normal} -> ok end.

ran("ping_pong", N) -> timed("ping_pong", N, fun() -> alone(fun() -> ping(spawn(fun pong/0), N) end) end);
ran("thread_ring", N) -> timed("thread_ring", N, fun() -> alone(fun() -> ring(N) end) end);
ran("skynet", N) ->
    Trees = (N + 1110) div 1111,
    timed("skynet", Trees * 1111, fun() -> [begin branch(self(), 1000), receive 1000 -> ok end end || _ <- lists:seq(1, Trees)] end);
ran("call", N) -> {ok, P} = gen_server:start(?MODULE, [], []), timed("call", N, fun() -> calls(P, N) end), gen_server:stop(P);
ran("cast", N) ->
    {ok, P} = gen_server:start(?MODULE, [], []),
    timed("cast", (N + 511) div 512 * 512, fun() -> bursts(P, N) end),
    gen_server:stop(P);
ran("spawn_stop", N) -> timed("spawn_stop", N, fun() -> spawns(N) end).

%% CPU time has millisecond resolution, so choose N for at least 100 ms per case.
timed(Case, N, F) ->
    {Cpu, _} = erlang:statistics(runtime),
    Wall = erlang:monotonic_time(nanosecond),
    F(),
    Took = erlang:monotonic_time(nanosecond) - Wall,
    {Now, _} = erlang:statistics(runtime),
    io:format("{\"case\": \"~s\", \"n\": ~w, \"wall\": ~w, \"cpu\": ~w, \"version\": \"~s\"}~n",
              [Case, N, Took / 1.0e9, (Now - Cpu) / 1.0e3, erlang:system_info(otp_release)]).

main() ->
    case io:get_line("") of
        eof -> halt();
        {error, _} -> halt(1);
        Line ->
            [Case, N] = string:lexemes(Line, " \n"),
            ran(Case, list_to_integer(N)),
            main()
    end.
