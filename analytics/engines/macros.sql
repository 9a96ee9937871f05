{#- Macros that every step may use. Steps are Spark SQL; local.py defines the functions that DuckDB lacks. -#}

{#- A log entry's id is one integer that sorts by (slot, n). -#}
{% macro id(slot, n) %}({{ slot }} * {{ N_LIMIT }} + {{ n }}){% endmacro %}
{% macro slot_of(id) %}shiftright({{ id }}, {{ N_BITS }}){% endmacro %}
{% macro n_of(id) %}({{ id }} & {{ N_LIMIT - 1 }}){% endmacro %}

{#- A place sorts everything that one client received or sent: by session, then by position. -#}
{% macro place(epoch, position) %}({{ epoch }} * {{ PLACE_LIMIT }} + {{ position }} + {{ PLACE_ZERO }}){% endmacro %}
{% macro epoch_of(place) %}shiftright({{ place }}, {{ PLACE_SHIFT }}){% endmacro %}
{% macro position_of(place) %}(({{ place }} & {{ PLACE_LIMIT - 1 }}) - {{ PLACE_ZERO }}){% endmacro %}

{#- An entry's part of the digest in an `ack` event, as `entry_hash` of the station computes it. -#}
{% macro entry_hash(position, id) -%}
    (({{ position }} % {{ DIGEST_MODULUS }} + {{ DIGEST_MODULUS }})
        * (({{ slot_of(id) }} * {{ SLOT_FACTOR }} + {{ n_of(id) }}) % {{ DIGEST_MODULUS }}) % {{ DIGEST_MODULUS }})
{%- endmacro %}

{#- The wildcard that covers a member of a topic family; null for any other topic or target. -#}
{% macro wildcard_of(topic) -%}
    if({{ topic }} > {{ FAMILIES_FROM }}, nullif({{ topic }} - {{ topic }} % {{ FAMILIES_FROM }}, {{ topic }}), NULL)
{%- endmacro %}

{#- The rows of `source` with a column `via`: a subscription that would cover them. It is the column `topic`. If
    `with_wildcards`, a row on a member of a family is repeated for the family's wildcard. -#}
{% macro with_via(source, topic, with_wildcards=true) -%}
    (SELECT *, {{ topic }} AS via FROM {{ source }}
    {%- if with_wildcards %}
     UNION ALL
     SELECT *, {{ wildcard_of(topic) }} FROM {{ source }} WHERE {{ wildcard_of(topic) }} IS NOT NULL
    {%- endif %})
{%- endmacro %}

{#- The lowest sequence number of the entry `x`. A pack has the `number` of its last message. -#}
{% macro first_number(x) %}({{ x }}.number - {{ x }}.message_count + 1){% endmacro %}

{#- The rows of `source` with the `message_count` of the entry in their column `entry`; 1 if no log has that. -#}
{% macro with_counts(source, entry='message') -%}
    {% if any('packs') -%}
    (SELECT uncounted.*, coalesce(known_pack.message_count, 1) AS message_count
     FROM {{ source }} uncounted LEFT JOIN {{ ref('packs') }} known_pack ON known_pack.id = uncounted.{{ entry }})
    {%- else -%}
    (SELECT *, CAST(1 AS BIGINT) AS message_count FROM {{ source }})
    {%- endif %}
{%- endmacro %}

{#- The number of messages in a group of rows with a `message_count`, or in those that meet a condition. -#}
{% macro total(condition='true') %}CAST(coalesce(sum(if({{ condition }}, message_count, 0)), 0) AS BIGINT){% endmacro %}

{#- The rows of `source`, repeated for each of their `message_count` messages. `behind` is the number of later messages
    in the same pack, by which `own_n` gives the `n` in the id that applications see. -#}
{% macro unpacked(source) -%}
    (SELECT *, {{ 'explode(sequence(0, message_count - 1))' if any('packs') else '0' }} AS behind FROM {{ source }})
{%- endmacro %}
{% macro own_n(id) %}({{ n_of(id) }} + behind * {{ ID_STEP }}){% endmacro %}

{#- Element `index` of an array, counted from 0. It is 0 beyond the end. -#}
{% macro item(array, index) %}coalesce(get({{ array }}, CAST({{ index }} AS INT)), 0){% endmacro %}

{#- Repeat `text` for each slot, with the slot in place of `#`. -#}
{% macro each(text, separator=', ') -%}
    {% for slot in slots %}{{ text.replace('#', slot | string) }}{{ separator if not loop.last }}{% endfor %}
{%- endmacro %}

{#- The column of a vector (`prefix`1, `prefix`2, ...) that belongs to `slot`. -#}
{% macro pick(prefix, slot) %}CASE {{ slot }} {{ each('WHEN # THEN ' ~ prefix ~ '#', ' ') }} END{% endmacro %}

{#- A relation `alias` with one row per slot. -#}
{% macro all_slots(alias, column='slot') -%}
    (VALUES {{ each('(CAST(# AS BIGINT))') }}) AS {{ alias }} ({{ column }})
{%- endmacro %}

{#- Membership in a Python collection of integers, and lookup in a Python mapping of integers. -#}
{% macro among(value, values) -%}
    {% if values %}({{ value }} IN ({{ values | sort | join(', ') }})){% else %}false{% endif %}
{%- endmacro %}
{% macro lookup(key, mapping, default) -%}
    CAST({% if mapping %}CASE {{ key }} {% for k, v in mapping | dictsort %}WHEN {{ k }} THEN {{ v }} {% endfor -%}
    ELSE {{ default }} END{% else %}{{ default }}{% endif %} AS BIGINT)
{%- endmacro %}

{#- One row per pair of a flat array [slot, value, slot, value, ...]: `pair_index`, `pair_slot` and `pair_value`. -#}
{% macro pairs(source, array) -%}
    (SELECT *, {{ item(array, '2 * pair_index') }} AS pair_slot, {{ item(array, '2 * pair_index + 1') }} AS pair_value
     FROM (SELECT *, explode(sequence(0, shiftright(size({{ array }}), 1) - 1)) AS pair_index
           FROM {{ source }} WHERE size({{ array }}) > 0))
{%- endmacro %}

{#- A range join as an equi-join: repeat each range for its `buckets`, and join on the `bucket` of the point.
    Bucket numbers wrap around, so an absurd range in a log is repeated no more often than the longest real one. -#}
{% macro buckets(low, high) -%}
    explode(sequence(shiftright({{ low }}, {{ bucket_bits }}),
        least(shiftright({{ high }}, {{ bucket_bits }}),
              shiftright({{ low }}, {{ bucket_bits }}) + {{ bucket_count - 1 }})))
{%- endmacro %}
{% macro in_bucket(point, bucket) -%}
    shiftright({{ point }}, {{ bucket_bits }}) % {{ bucket_count }} = {{ bucket }} % {{ bucket_count }}
{%- endmacro %}

{#- Buckets for ranges of very different lengths: the bits of a width at which `number` ranges of the total `length`
    cover a few buckets each, and the bucket of a position if the buckets begin at `lowest`. -#}
{% macro bits_for(length, number) -%}
    CAST(floor(log2(1 + greatest({{ length }}, 0) / {{ number }})) AS INT)
{%- endmacro %}
{% macro cell(position, grid) -%}
    shiftright(greatest(least({{ position }}, {{ grid }}.highest) - {{ grid }}.lowest, 0), {{ grid }}.bits)
{%- endmacro %}

{#- The condition that `interval` contains `row`, which has client, epoch, position and the columns of its session's
    row in `interval_grids`. -#}
{% macro in_interval(row, interval) -%}
    {{ interval }}.client = {{ row }}.client AND {{ interval }}.epoch = {{ row }}.epoch
    AND {{ interval }}.cell = {{ cell(row ~ '.position', row) }}
    AND {{ row }}.position > {{ interval }}.low AND {{ row }}.position <= {{ interval }}.high
{%- endmacro %}

{#- The rows of `source` with running maxima and minima ({column: expression}) per `keys`, by `along` and `ties`.
    One key can have most of a night's rows, so no window spans a key: a window covers one block of `along`, and a
    second one carries the blocks' totals forward. `exclusive` leaves out the current row. -#}
{% macro scan(source, keys, along, ties=none, max={}, min={}, backward=false, exclusive=false) -%}
    {%- set block = 'shiftright(' ~ along ~ ', ' ~ block_bits ~ ')' -%}
    {%- set direction = ' DESC' if backward else '' -%}
    {%- set aggregates = [('max', 'greatest', max), ('min', 'least', min)] -%}
    (SELECT *
        {%- for _, merge, columns in aggregates %}{% for name in columns -%}
            , {{ merge }}({{ name }}_inside, {{ name }}_carried) AS {{ name }}
        {%- endfor %}{% endfor %}
     FROM (
        SELECT *
            {%- for function, _, columns in aggregates %}{% for name, value in columns.items() -%}
                , {{ function }}({{ value }}) OVER inside AS {{ name }}_inside
            {%- endfor %}{% endfor %}
        FROM (SELECT *, {{ block }} AS scan_block FROM {{ source }})
        WINDOW inside AS (
            PARTITION BY {{ keys }}, scan_block ORDER BY {{ along }}{{ direction }}{{ ', ' ~ ties if ties }}
            ROWS BETWEEN UNBOUNDED PRECEDING AND {{ '1 PRECEDING' if exclusive else 'CURRENT ROW' }})
     ) scan_rows
     JOIN (
        SELECT {{ keys }}, scan_block
            {%- for function, _, columns in aggregates %}{% for name in columns -%}
                , {{ function }}({{ name }}_total) OVER carried AS {{ name }}_carried
            {%- endfor %}{% endfor %}
        FROM (
            SELECT {{ keys }}, {{ block }} AS scan_block
                {%- for function, _, columns in aggregates %}{% for name, value in columns.items() -%}
                    , {{ function }}({{ value }}) AS {{ name }}_total
                {%- endfor %}{% endfor %}
            FROM {{ source }} GROUP BY {{ keys }}, {{ block }})
        WINDOW carried AS (
            PARTITION BY {{ keys }} ORDER BY scan_block{{ direction }} ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING)
     ) scan_carry USING ({{ keys }}, scan_block))
{%- endmacro %}

{#- For each `keys` of `vectors` (station, slot, had): the first position at that station of an entry above `had`.
    That entry is either number `had` + 1 or begins a run (see derived/orders.sql). `with_backlog` also considers the
    backlog of the probe's `client`. -#}
{% macro first_beyond(vectors, keys, with_backlog=false) -%}
    (SELECT {{ keys }}, min(beyond) AS position
     FROM (
        SELECT q.*, least({{ pick('x.position', 'q.station') }}, r.position) AS beyond
        FROM {{ vectors }} q
        LEFT JOIN {{ ref('entries') }} x ON x.id = {{ id('q.slot', 'q.had + 1') }}
        LEFT JOIN {{ ref('runs') }} r ON r.station = q.station AND r.slot = q.slot AND r.n > q.had
        {%- if with_backlog %}
        UNION ALL
        SELECT q.*, {{ pick('b.position', 'q.station') }}
        FROM {{ vectors }} q JOIN {{ ref('backlog') }} b ON b.client = q.client AND b.slot = q.slot AND b.n > q.had
        {%- endif %})
     GROUP BY {{ keys }})
{%- endmacro %}

{#- The histogram bucket of a duration in microseconds; see model/histograms.py. -#}
{% macro histogram_bucket(duration) -%}
    if({{ duration }} < 0, {{ NEGATIVE }}, CAST(floor(log10(greatest({{ duration }}, 1)) * {{ PER_DECADE }}) AS BIGINT))
{%- endmacro %}

{#- Whether this night compares the count of an `ack` event. The entries of an earlier night's event may be settled. -#}
{% macro is_compared() %}(span > 0 AND wall >= {{ unaudited_from }}){% endmacro %}

{#- Whether the log of `station` may lack something from `time` on. -#}
{% macro in_gap(station, time) %}({{ time }} <= {{ lookup(station, gap_ends, -1) }}){% endmacro %}

{#- Whether a gap in the log of `station` may hide that the body of the entry `x` was lost with its origin. -#}
{% macro may_hide_lost_body(station, x) -%}
    ({{ x }}.kind = {{ Kind.MAIL }} AND {{ among(x ~ '.slot', lost) }} AND {{ in_gap(station, x ~ '.sent_at') }})
{%- endmacro %}

{#- The severity of a finding that rests on the logs of the given stations from `time` on. It is `otherwise` if they are
    complete, and 'earlier', which is not reported, if an earlier day's gap explains it. -#}
{% macro severity_of(time) -%}
    CASE
        WHEN false{% for station in varargs %} OR {{ among(station, gaps_of_day) }}{% endfor %} THEN 'undecided'
        WHEN false{% for station in varargs %} OR {{ in_gap(station, time) }}{% endfor %} THEN 'earlier'
        ELSE '{{ kwargs.get('otherwise', 'violation') }}'
    END
{%- endmacro %}
