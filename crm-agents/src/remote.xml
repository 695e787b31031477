<?xml version="1.0"?>
<resource-agent name="remote">
<version>1.1</version>
<shortdesc lang="en">Connects to a machine that runs `crm remote`</shortdesc>
<parameters>
<parameter name="server">
<shortdesc lang="en">Its address or host name. Default: the id of the resource</shortdesc>
<content type="string"/>
</parameter>
<parameter name="port">
<shortdesc lang="en">Its TCP port</shortdesc>
<content type="integer" default="3121"/>
</parameter>
<parameter name="reconnect_interval">
<shortdesc lang="en">Time after a failure until the next attempt to connect</shortdesc>
<content type="string"/>
</parameter>
</parameters>
<actions>
<action name="start" timeout="20s"/>
<action name="stop" timeout="20s"/>
<action name="monitor" timeout="20s" interval="10s"/>
</actions>
</resource-agent>
