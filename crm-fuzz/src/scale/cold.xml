<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9" epoch="1" num_updates="0" admin_epoch="0" have-quorum="1" dc-uuid="2">
<configuration>
<crm_config><cluster_property_set id="o"><nvpair id="o-f" name="stonith-enabled" value="false"/><nvpair id="o-s" name="symmetric-cluster" value="true"/></cluster_property_set></crm_config>
<nodes>
<node id="1" uname="n000"></node>
<node id="2" uname="n001"></node>
</nodes>
<resources>
<primitive id="p00000" class="ocf" provider="pacemaker" type="Dummy"></primitive><primitive id="p00001" class="ocf" provider="pacemaker" type="Dummy"></primitive><primitive id="p00002" class="ocf" provider="pacemaker" type="Dummy"></primitive>
</resources>
<constraints>
</constraints>
<rsc_defaults><meta_attributes id="rd"><nvpair id="rd-s" name="resource-stickiness" value="1"/></meta_attributes></rsc_defaults>
</configuration>
<status>
<node_state id="1" uname="n000" in_ccm="true" crmd="online" join="member" expected="member"><lrm id="1"><lrm_resources>
</lrm_resources></lrm><transient_attributes id="1"><instance_attributes id="st-1"></instance_attributes></transient_attributes></node_state>
<node_state id="2" uname="n001" in_ccm="true" crmd="online" join="member" expected="member"><lrm id="2"><lrm_resources>
</lrm_resources></lrm><transient_attributes id="2"><instance_attributes id="st-2"></instance_attributes></transient_attributes></node_state>
</status>
</cib>
